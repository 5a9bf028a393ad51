package config

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// Values of balsa.remote.credentials, besides the path of a file.
const (
	CredentialsFromEnvironment = "env"
	CredentialsFromRole        = "role"
)

const remoteURL = "balsa.remote.url"

// remoteSettings are the broker settings of the object store and of backups.
var remoteSettings = []*Setting{
	brokerRow(remoteURL, String, ReadOnly, "",
		"The object store for backups and tiered topics: `s3://BUCKET/PREFIX?endpoint=URL&region=REGION`, or "+
			"`file:///PATH` for a directory that all brokers share. The prefix and the parameters are optional. Every "+
			"broker must use the same store. Empty disables backups and tiered topics.").
		with(func(v string) error {
			if v == "" {
				return nil
			}
			_, err := ParseRemoteLocation(v)
			return err
		}, "an s3:// or file:// URL").unquoted(),
	brokerRow("balsa.remote.credentials", String, ReadOnly, CredentialsFromEnvironment,
		"Where the S3 access key comes from: `env` (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN), "+
			"the absolute path of an AWS credentials file, or `role` for the IAM role of the machine, task or pod. "+
			"Only `role` contacts the cloud's metadata service.").
		with(func(v string) error {
			if v != CredentialsFromEnvironment && v != CredentialsFromRole && !filepath.IsAbs(v) {
				return errors.New("expected env, role or the absolute path of a file")
			}
			return nil
		}, "env, role or a path").unquoted(),
	brokerRow("balsa.remote.timeout.ms", Long, ClusterWide, "30000",
		"How long a request to the object store may make no progress before it fails. Large transfers get more time.").
		with(between(100, 3_600_000)),
	brokerRow("balsa.remote.cache.bytes", Long, ClusterWide, "134217728",
		"The most memory for records of tiered topics that were downloaded from the object store.").with(atLeast(8 << 20)),
	brokerRow("balsa.remote.sweep.interval.ms", Long, ClusterWide, "3600000",
		"How often expired backups and unreferenced objects are deleted from the object store. -1 disables deletion.").
		with(disabledOrAtLeast(1000)),
	brokerRow("balsa.backup.interval.ms", Long, ClusterWide, "3600000",
		"How often the cluster is backed up, if balsa.remote.url is set. -1 disables scheduled backups.").
		with(disabledOrAtLeast(1000)),
	brokerRow("balsa.backup.retention.ms", Long, ClusterWide, "604800000",
		"How long backups are kept. The newest complete backup is always kept. -1 keeps all backups.").with(atLeast(-1)),
	brokerRow("balsa.backup.verify.rounds", Int, ClusterWide, "168",
		"Each scheduled backup is followed by the verification of a part of it. This is the most backups that it "+
			"takes to verify every part. -1 disables these verifications.").with(disabledOrAtLeast(1)),
	brokerRow("balsa.backup.topics.exclude", String, ClusterWide, "",
		"The topics and queues that backups leave out. A restore does not create them. Internal topics are never "+
			"excluded.").with(checkPatterns, patternsText),
	brokerRow("balsa.backup.upload.max.bytes.per.second", Long, ClusterWide, "-1",
		"The average rate at which each broker uploads records for a backup. -1 means no limit.").
		with(disabledOrAtLeast(1024)),
	brokerRow("balsa.backup.download.max.bytes.per.second", Long, ClusterWide, "-1",
		"The average rate at which each broker downloads records to restore or verify a backup. -1 means no limit.").
		with(disabledOrAtLeast(1024)),
}

// unquoted keeps an invalid value out of error messages, because users may have put a secret into it by mistake.
func (s *Setting) unquoted() *Setting {
	s.hideInvalid = true
	return s
}

func disabledOrAtLeast(least int64) (func(string) error, string) {
	check, words := atLeast(least)
	return func(v string) error {
		if v == "-1" {
			return nil
		}
		return check(v)
	}, words + " or -1"
}

// RemoteURL is the location of the object store, or "" if there is none. It contains no secrets.
func (b *Broker) RemoteURL() string { return b.v[remoteURL] }

// RemoteCredentials is CredentialsFromEnvironment, CredentialsFromRole or the path of a file.
func (b *Broker) RemoteCredentials() string { return b.v["balsa.remote.credentials"] }

// RemoteTimeout is how long a call of the object store may make no progress.
func (b *Broker) RemoteTimeout() time.Duration { return b.ms("balsa.remote.timeout.ms") }

// RemoteCacheBytes limits the memory for downloaded records.
func (b *Broker) RemoteCacheBytes() int64 { return b.v.long("balsa.remote.cache.bytes") }

// RemoteSweepInterval is negative if objects are never deleted.
func (b *Broker) RemoteSweepInterval() time.Duration { return b.ms("balsa.remote.sweep.interval.ms") }

// BackupInterval is negative if backups are made only on request.
func (b *Broker) BackupInterval() time.Duration { return b.ms("balsa.backup.interval.ms") }

// BackupRetention is negative if all backups are kept.
func (b *Broker) BackupRetention() time.Duration { return b.ms("balsa.backup.retention.ms") }

// BackupVerifyRounds is the most scheduled backups over which a verification is spread, or -1 for no verification.
func (b *Broker) BackupVerifyRounds() int64 { return b.v.long("balsa.backup.verify.rounds") }

// BackupExclude is the argument of CompilePatterns for the topics and queues that backups leave out.
func (b *Broker) BackupExclude() string { return b.v["balsa.backup.topics.exclude"] }

// BackupUploadRate is in bytes per second, and negative if there is no limit.
func (b *Broker) BackupUploadRate() int64 {
	return b.v.long("balsa.backup.upload.max.bytes.per.second")
}

// BackupDownloadRate is in bytes per second, and negative if there is no limit.
func (b *Broker) BackupDownloadRate() int64 {
	return b.v.long("balsa.backup.download.max.bytes.per.second")
}

// RemoteLocation is a parsed value of balsa.remote.url. Either Directory or Bucket is set.
type RemoteLocation struct {
	Directory string
	Bucket    string
	// Prefix starts the key of every object. It is empty or ends with a slash.
	Prefix string
	// Endpoint is the server's host and optional port. It is empty for Amazon S3.
	Endpoint string
	// Plaintext selects HTTP instead of HTTPS.
	Plaintext bool
	Region    string
	// Addressing is "path", "virtual", or empty to choose by the endpoint.
	Addressing string
	// Encryption is the server-side encryption that uploads request, or empty. KMSKey selects the key for EncryptionKMS.
	Encryption, KMSKey string
}

// The values of RemoteLocation.Encryption, as in S3's header.
const (
	EncryptionS3  = "AES256"
	EncryptionKMS = "aws:kms"
)

const maxKMSKeyBytes = 1000

var (
	bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]$`)
	keyPrefix  = regexp.MustCompile(`^([A-Za-z0-9_=-][A-Za-z0-9_=.-]*/)*$`)
	regionName = regexp.MustCompile(`^[A-Za-z0-9_-]{0,64}$`)
	kmsKey     = regexp.MustCompile(`^[A-Za-z0-9:/_-]+$`) // A counted repetition would slow every start.
)

// ParseRemoteLocation parses the URL of an object store. Its errors do not quote the URL.
func ParseRemoteLocation(value string) (RemoteLocation, error) {
	const maxPrefixBytes = 256
	u, err := url.Parse(value)
	if err != nil || u.Opaque != "" || u.Fragment != "" || (u.Scheme != "s3" && u.Scheme != "file") {
		return RemoteLocation{}, errors.New("expected s3://BUCKET/PREFIX or file:///PATH")
	}
	if u.User != nil {
		return RemoteLocation{}, errors.New("the URL must not contain credentials; see balsa.remote.credentials")
	}
	if u.Scheme == "file" {
		if u.Host != "" || u.RawQuery != "" || !path.IsAbs(u.Path) {
			return RemoteLocation{}, errors.New("expected file:///PATH, with three slashes and no parameters")
		}
		dir := u.Path
		if filepath.VolumeName(dir[1:]) != "" { // file:///C:/backups
			dir = dir[1:]
		}
		return RemoteLocation{Directory: filepath.Clean(filepath.FromSlash(dir))}, nil
	}
	l := RemoteLocation{Bucket: u.Host}
	if !bucketName.MatchString(l.Bucket) {
		return RemoteLocation{}, errors.New("invalid bucket name; a server's address belongs in ?endpoint=")
	}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		l.Prefix = prefix + "/"
	}
	if len(l.Prefix) > maxPrefixBytes || !keyPrefix.MatchString(l.Prefix) {
		return RemoteLocation{}, fmt.Errorf("the prefix may have up to %d of the characters A-Za-z0-9/._=-", maxPrefixBytes)
	}
	if err := l.parseParameters(u.RawQuery); err != nil {
		return RemoteLocation{}, err
	}
	return l, nil
}

func (l *RemoteLocation) parseParameters(query string) error {
	errParameters := errors.New("the parameters are endpoint, region, addressing (path or virtual), " +
		"encryption (AES256 or aws:kms) and kms-key, each at most once")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return errParameters
	}
	for name, values := range parameters {
		switch v := values[0]; {
		case len(values) > 1:
			return errParameters
		case name == "region" && regionName.MatchString(v):
			l.Region = v
		case name == "addressing" && (v == "path" || v == "virtual"):
			l.Addressing = v
		case name == "encryption" && (v == EncryptionKMS || (v == EncryptionS3 && !parameters.Has("kms-key"))):
			l.Encryption = v
		case name == "kms-key" && len(v) <= maxKMSKeyBytes && kmsKey.MatchString(v):
			l.Encryption, l.KMSKey = EncryptionKMS, v
		case name == "endpoint":
			e, err := url.Parse(v)
			if err != nil || e.Hostname() == "" || (e.Scheme != "http" && e.Scheme != "https") ||
				strings.TrimSuffix(v, "/") != e.Scheme+"://"+e.Host {
				return errors.New("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT]")
			}
			l.Endpoint, l.Plaintext = e.Host, e.Scheme == "http"
		default:
			return errParameters
		}
	}
	return nil
}
