package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// Together, these are shorter than the timeout of the image's health check.
const (
	quickTimeout     = 500 * time.Millisecond
	localDialTimeout = 3 * time.Second
)

// configuredHTTP returns the HTTP address of a broker that has this process's environment and configuration file.
// Other settings do not matter here, even if they are invalid.
func configuredHTTP() string {
	file, _ := os.ReadFile(os.Getenv("BALSA_CONFIG_FILE"))
	file, _ = textfile.Document(file)
	static, _ := config.Load(file, nil, nil)
	address, set := os.LookupEnv("BALSA_HTTP_LISTEN")
	if !set {
		address = static["balsa.http.listen"]
	}
	host, port, err := net.SplitHostPort(address)
	switch {
	case err != nil:
		return localHTTP
	case host == "" || net.ParseIP(host).IsUnspecified():
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// QuickHealth answers the image's health check if all brokers are ready, without the cost of building the command
// tree. If it returns false, it has printed nothing, and the ordinary command must run.
func QuickHealth(args []string, w io.Writer) bool {
	if !slices.Equal(args, []string{"health"}) || !container.Inside() || os.Getenv("BALSA_OUTPUT") != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), quickTimeout)
	defer cancel()
	answer, err := askSockets(ctx, "/readyz")
	if err == nil {
		fmt.Fprintln(w, answer)
	}
	return err == nil
}

// askContainer asks the brokers in this container. It uses HTTP if one has no socket, because it is starting or its
// file system supports none.
func askContainer(ctx context.Context, overHTTP api.Client, path string) (string, error) {
	answer, socketErr := askSockets(ctx, path)
	if socketErr == nil || base.ExitCode(socketErr) == base.ExitUnhealthy {
		return answer, socketErr
	}
	answer, err := base.CheckHealth(ctx, overHTTP, path)
	if strings.Contains(answer, "HTTP request to an HTTPS server") {
		answer, err = askHTTPS(ctx, path)
	}
	if err == nil && !httpSpeaksFor(container.FindBrokers(), path) {
		const reason = "not ready: a broker of this container does not answer at its local socket"
		return reason, base.Errorf(base.ExitUnhealthy, "%s, and the answer at %s may be another broker's",
			reason, configuredHTTP())
	}
	return answer, err
}

// askHTTPS asks a secured broker without verifying its certificate, which rarely names the local address.
func askHTTPS(ctx context.Context, path string) (string, error) {
	transport := &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // no credentials are sent
	}
	answer, err := base.CheckHealth(ctx, api.Client{Root: "https://" + configuredHTTP(), Transport: transport}, path)
	if err != nil {
		return answer, base.Errorf(base.ExitUnhealthy, "%v", err)
	}
	return answer, nil
}

// httpSpeaksFor reports whether a success at the HTTP address applies to the brokers.
func httpSpeaksFor(brokers container.Brokers, path string) bool {
	if len(brokers.Dirs) == 0 { // The broker belongs to another user, or to another container of the pod.
		return true
	}
	_, number, _ := net.SplitHostPort(configuredHTTP())
	if port, _ := strconv.Atoi(number); !brokers.OwnPort(port) {
		return false
	}
	// The brokers of balsa dev share a process. If not even the ready one has a socket, the others cannot be asked.
	return len(brokers.Dirs) == 1 || path == livePath || !slices.ContainsFunc(brokers.Dirs, hasSocket)
}

func hasSocket(dataDir string) bool {
	_, err := base.FindSocket(dataDir)
	return err == nil
}

// askSockets asks every broker in this container through its local socket, which needs no address and no certificate.
func askSockets(ctx context.Context, path string) (answer string, err error) {
	for _, dir := range container.RunningBrokers() {
		if answer, err = askSocket(ctx, dir, path); err != nil {
			break
		}
	}
	return answer, err
}

func askSocket(ctx context.Context, dataDir, path string) (string, error) {
	socket, err := base.FindSocket(dataDir)
	if err != nil {
		return "", err
	}
	cl, err := base.DialLocal(ctx, socket, localDialTimeout)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	return base.CheckHealth(ctx, base.Tunnel(cl), path)
}
