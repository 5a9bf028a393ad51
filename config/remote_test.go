package config

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestRemoteLocations(t *testing.T) {
	for url, want := range map[string]RemoteLocation{
		"s3://acme":                    {Bucket: "acme"},
		"s3://acme/a/b/?region=eu-1":   {Bucket: "acme", Prefix: "a/b/", Region: "eu-1"},
		"file:///mnt/my%20backups/./x": {Directory: filepath.FromSlash("/mnt/my backups/x")},
		"s3://acme/a?endpoint=http://127.0.0.1:9000/&addressing=path": {
			Bucket: "acme", Prefix: "a/", Endpoint: "127.0.0.1:9000", Plaintext: true, Addressing: "path",
		},
	} {
		if got, err := ParseRemoteLocation(url); got != want || err != nil {
			t.Errorf("%s: got %+v, %v", url, got, err)
		}
	}
}

// Users put keys into URLs by mistake, and an error message ends up in logs.
func TestInvalidRemoteSettingsAreNotQuoted(t *testing.T) {
	for name, values := range map[string][]string{
		"balsa.remote.url": {
			"s3://id:SECRET@acme/a", "s3://id:SECRET/x@acme", "s3://acme?secret_key=SECRET", "s3://acme#SECRET",
			"s3://acme?endpoint=https://id:SECRET@host", "s3://acme?endpoint=https://host/?key=SECRET", "s3://acme/../SECRET",
			"s3://acme?region=a&region=SECRET", "https://SECRET/acme", "file://SECRET/path", "file:SECRET", "/SECRET",
			"s3://acme/SECRET" + strings.Repeat("x", 300),
		},
		"balsa.remote.credentials": {"id:SECRET"},
	} {
		for _, value := range values {
			_, err := NewBroker(map[string]string{name: value})
			if err == nil || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), name) {
				t.Errorf("%s=%s: got %v", name, value, err)
			}
		}
	}
}
