//go:build integration

package bucket

import (
	"context"
	"errors"
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/remote/s3"
)

var bucketURL = flag.String("remote", "", "also test this s3:// URL, with the credentials in the environment")

// manyObjects exceeds one page of a listing.
const manyObjects = 1010

func open(t *testing.T, url string) *s3.Store {
	location, err := config.ParseRemoteLocation(url)
	testkit.Must(t, err)
	store, err := s3.Open(location, config.CredentialsFromEnvironment)
	testkit.Must(t, err)
	t.Cleanup(store.Close)
	return store
}

func TestGivenBucket(t *testing.T) {
	if *bucketURL == "" {
		t.Skip("needs -remote URL")
	}
	remotetest.Suite(t, open(t, *bucketURL), manyObjects)
}

func TestSeaweedFS(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // This includes the download.
	defer cancel()
	server, err := peers.StartS3(ctx, t.TempDir())
	if errors.Is(err, peers.ErrUnavailable) {
		t.Skip(err)
	}
	testkit.Must(t, err)
	defer server.Close()
	for _, variable := range server.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	remotetest.Suite(t, open(t, server.URL("some/prefix")), manyObjects)

	for _, variable := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Run("wrong "+variable, func(t *testing.T) {
			t.Setenv(variable, "not-the-right-one")
			c := remote.NewClient(open(t, server.URL("")), remote.Options{ClusterID: func() string { return "a" }})
			for _, err := range []error{c.CreateMarker(t.Context()), c.CheckMarker(t.Context())} {
				if !errors.Is(err, remote.ErrRefused) {
					t.Errorf("got %v, want %v", err, remote.ErrRefused)
				}
			}
		})
	}
}
