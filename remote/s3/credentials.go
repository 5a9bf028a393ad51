package s3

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

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/remote"
)

const (
	// rereadInterval is how soon a changed credentials file takes effect.
	rereadInterval = 5 * time.Second
	maxFileBytes   = 1 << 20
	roleTimeout    = 10 * time.Second
	// maxSecrets covers the present credentials and those that requests in progress may still use.
	maxSecrets = 6
)

var errCredentials = fmt.Errorf("%w: no credentials", remote.ErrRefused)

// keys provides the credentials from exactly one source. It never falls back to another source or to anonymous access.
// It implements credentials.Provider.
type keys struct {
	source string
	role   *credentials.IAM // nil unless source is config.CredentialsFromRole
	cache  *credentials.Credentials

	mu      sync.Mutex // guards the fields below
	read    time.Time
	secrets []string
}

func newKeys(source string) *keys {
	k := &keys{source: source}
	if source == config.CredentialsFromRole {
		k.role = &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}}
	}
	k.cache = credentials.New(k)
	return k
}

func (k *keys) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

func (k *keys) RetrieveWithCredContext(cc *credentials.CredContext) (v credentials.Value, err error) {
	switch k.source {
	case config.CredentialsFromRole:
		v, err = k.role.RetrieveWithCredContext(cc)
	case config.CredentialsFromEnvironment:
		v, err = valueOf(os.Getenv, "the broker's environment")
	default:
		v, err = readFile(k.source)
	}
	if err != nil {
		return v, fmt.Errorf("%w: %w", errCredentials, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.read = time.Now()
	for _, secret := range []string{v.AccessKeyID, v.SecretAccessKey, v.SessionToken} {
		if secret != "" {
			k.secrets = append(slices.DeleteFunc(k.secrets, func(s string) bool { return s == secret }), secret)
		}
	}
	k.secrets = k.secrets[max(0, len(k.secrets)-maxSecrets):]
	return v, nil
}

func (k *keys) IsExpired() bool {
	if k.role != nil {
		return k.role.IsExpired()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Since(k.read) >= rereadInterval
}

// redact removes the credentials from a text.
func (k *keys) redact(text string) string {
	k.mu.Lock()
	secrets := slices.Clone(k.secrets)
	k.mu.Unlock()
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	for _, secret := range secrets {
		text = strings.ReplaceAll(text, secret, "[hidden]")
	}
	return text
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

// readFile reads the profile AWS_PROFILE, or else the default profile, from an AWS credentials file. Lines before the
// first section belong to every profile. The library's parser is not used, because its errors quote the file, and
// because it runs the programs that a file names.
func readFile(path string) (credentials.Value, error) {
	content, err := vfs.ReadFile(vfs.OS(), path, maxFileBytes)
	if err != nil {
		return credentials.Value{}, err
	}
	profile := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	values, selected := map[string]string{}, true
	for line := range strings.Lines(string(content)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") {
			selected = strings.Trim(line, "[] ") == profile
		} else if name, value, ok := strings.Cut(line, "="); ok && selected {
			values[strings.ToUpper(strings.TrimSpace(name))] = value
		}
	}
	return valueOf(func(name string) string { return values[name] }, fmt.Sprintf("the profile %q of %s", profile, path))
}
