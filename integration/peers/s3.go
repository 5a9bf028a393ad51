package peers

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

const seaweedFSVersion = "4.18"

// S3 is a running SeaweedFS with one empty bucket. It checks the signature of every request.
type S3 struct {
	Endpoint             string // http://HOST:PORT
	Bucket               string
	AccessKey, SecretKey string

	cluster Cluster
	sockets string // the directory of its Unix sockets
}

// StartS3 starts SeaweedFS on loopback with its files in dir, and returns when the bucket accepts objects.
func StartS3(ctx context.Context, dir string) (*S3, error) {
	prefix, err := conda.Install(ctx, "seaweedfs=="+seaweedFSVersion)
	if err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	s := &S3{Bucket: "balsa", AccessKey: rand.Text(), SecretKey: rand.Text()}
	if err := s.start(ctx, dir, filepath.Join(prefix, "bin", "weed")); err != nil {
		s.Close()
		return nil, fmt.Errorf("start SeaweedFS: %w", err)
	}
	return s, nil
}

// URL returns the value of balsa.remote.url for a prefix in the bucket.
func (s *S3) URL(prefix string) string {
	return "s3://" + s.Bucket + "/" + prefix + "?endpoint=" + s.Endpoint
}

// Env returns the environment variables that give a broker access to the bucket.
func (s *S3) Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey, "AWS_SESSION_TOKEN="}
}

// Close kills the server. It leaves its files in place.
func (s *S3) Close() {
	s.cluster.Close()
	_ = os.RemoveAll(s.sockets)
}

func (s *S3) start(ctx context.Context, dir, weed string) error {
	ports, err := harness.FreePorts(8)
	if err != nil {
		return err
	}
	// The path of a socket is limited to about 100 bytes, which a test's directory may exceed.
	if s.sockets, err = os.MkdirTemp("", "weed"); err != nil {
		return err
	}
	identities := filepath.Join(dir, "identities.json")
	err = os.WriteFile(identities, fmt.Appendf(nil, `{"identities": [{"name": "balsa", "actions": ["Admin"],
		"credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, s.AccessKey, s.SecretKey), 0o600)
	if err != nil {
		return err
	}
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", "-master.volumeSizeLimitMB=4096", "-volume.max=32", "-volume.minFreeSpace=0",
		"-filer", "-filer.localSocket=" + filepath.Join(s.sockets, "filer"),
		"-s3", "-s3.config=" + identities, "-s3.localSocket=" + filepath.Join(s.sockets, "s3"),
		"-s3.iam=false", "-s3.port.iceberg=0",
	}
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		args = append(args,
			fmt.Sprintf("-%s.port=%d", service, ports[2*i]), fmt.Sprintf("-%s.port.grpc=%d", service, ports[2*i+1]))
	}
	cmd := exec.Command(weed, args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir} // without the user's cloud credentials and proxies
	server, err := s.cluster.start(cmd, filepath.Join(dir, "weed.log"))
	if err != nil {
		return err
	}
	address := loopback(ports[0])
	if err := server.waitListening(ctx, address); err != nil {
		return err
	}
	s.Endpoint = "http://" + address
	// Storing a file through the filer creates the bucket, and shows that the volume server has registered.
	file := "http://" + loopback(ports[6]) + "/buckets/" + s.Bucket + "/.ready"
	return harness.Until(ctx, 100*time.Millisecond, "create the bucket", func() error { return upload(ctx, file) })
}

func upload(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader("ready"))
	if err != nil {
		return err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}
