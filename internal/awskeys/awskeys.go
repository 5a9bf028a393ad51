// Package awskeys provides the access keys with which requests to Amazon Web Services are signed.
package awskeys

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	// rereadInterval is how soon a changed credentials file takes effect.
	rereadInterval = 5 * time.Second
	maxFileBytes   = 1 << 20
	// renewPause is how long a role's key that is still valid is used after its renewal has failed.
	renewPause  = 30 * time.Second
	roleTimeout = 10 * time.Second
	// maxSecrets covers the present credentials and those that requests in progress may still use.
	maxSecrets = 6
)

// ErrMissing wraps every failure to obtain a key.
var ErrMissing = errors.New("no credentials")

// Keys provides the credentials from exactly one source. It never falls back to another source or to anonymous access.
// It implements credentials.Provider, and does no I/O before a key is needed.
type Keys struct {
	// Cache returns the present key, and renews it.
	Cache *credentials.Credentials

	fetch func(*credentials.CredContext) (credentials.Value, error)
	role  *credentials.IAM // nil for other sources

	mu        sync.Mutex // guards the fields below
	last      credentials.Value
	keepUntil time.Time
	secrets   []string
}

func newKeys(fetch func(*credentials.CredContext) (credentials.Value, error)) *Keys {
	k := &Keys{fetch: fetch}
	k.Cache = credentials.New(k)
	return k
}

// FromEnvironment reads AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN.
func FromEnvironment() *Keys {
	return newKeys(func(*credentials.CredContext) (credentials.Value, error) {
		return valueOf(os.Getenv, "the environment")
	})
}

// FromFile reads an AWS credentials file. An empty profile means AWS_PROFILE, or else the default profile.
func FromFile(path, profile string) *Keys {
	return newKeys(func(*credentials.CredContext) (credentials.Value, error) { return readFile(path, profile) })
}

// FromRole asks the cloud's metadata service for the key of the machine's, task's or pod's IAM role.
func FromRole() *Keys {
	role := &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}}
	k := newKeys(role.RetrieveWithCredContext)
	k.role = role
	return k
}

func (k *Keys) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

func (k *Keys) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := k.fetch(cc)
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	switch left := k.last.Expiration.Sub(now); {
	case err != nil && left > 0: // a role's key is renewed well before it expires
		k.keepUntil = now.Add(min(left, renewPause))
		return k.last, nil
	case err != nil:
		return v, fmt.Errorf("%w: %w", ErrMissing, err)
	case k.role == nil:
		k.keepUntil = now.Add(rereadInterval)
	}
	k.last = v
	for _, secret := range []string{v.AccessKeyID, v.SecretAccessKey, v.SessionToken} {
		if secret != "" {
			k.secrets = append(slices.DeleteFunc(k.secrets, func(s string) bool { return s == secret }), secret)
		}
	}
	k.secrets = k.secrets[max(0, len(k.secrets)-maxSecrets):]
	return v, nil
}

func (k *Keys) IsExpired() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !time.Now().Before(k.keepUntil) && (k.role == nil || k.role.IsExpired())
}

// Redact removes the credentials from a message.
func (k *Keys) Redact(message string) string {
	k.mu.Lock()
	secrets := slices.Clone(k.secrets)
	k.mu.Unlock()
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	for _, secret := range secrets {
		message = strings.ReplaceAll(message, secret, "[hidden]")
	}
	return message
}

func valueOf(get func(name string) string, where string) (credentials.Value, error) {
	v := credentials.Value{
		AccessKeyID:     strings.TrimSpace(get("AWS_ACCESS_KEY_ID")),
		SecretAccessKey: strings.TrimSpace(get("AWS_SECRET_ACCESS_KEY")),
		SessionToken:    strings.TrimSpace(get("AWS_SESSION_TOKEN")),
		SignerType:      credentials.SignatureV4,
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return credentials.Value{}, errors.New(where + " lacks AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY")
	}
	return v, nil
}

// readFile reads a profile from an AWS credentials file. Lines before the first section belong to every profile. The
// library's parser is not used, because its errors quote the file, and because it runs the programs that a file names.
func readFile(path, profile string) (credentials.Value, error) {
	content, err := vfs.ReadFile(vfs.OS(), path, maxFileBytes)
	if err != nil {
		return credentials.Value{}, err
	}
	if content, err = textfile.Document(content); err != nil {
		return credentials.Value{}, fmt.Errorf("%s: %w", path, err)
	}
	profile = cmp.Or(profile, os.Getenv("AWS_PROFILE"), "default")
	values, selected := map[string]string{}, true
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") {
			name, _, _ := strings.Cut(line, "]") // A comment may follow.
			selected = strings.Trim(name, "[ ") == profile
		} else if name, value, ok := strings.Cut(line, "="); ok && selected {
			values[strings.ToUpper(strings.TrimSpace(name))] = value
		}
	}
	return valueOf(func(name string) string { return values[name] }, fmt.Sprintf("the profile %q of %s", profile, path))
}
