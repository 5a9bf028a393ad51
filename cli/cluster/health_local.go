package cluster

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/text"
)

// localDialTimeout is shorter than the timeout of the image's health check.
const localDialTimeout = 3 * time.Second

// configuredHTTP returns the HTTP address of a broker that has this process's environment and configuration file.
// Other settings do not matter here, even if they are invalid.
func configuredHTTP() string {
	file, _ := os.ReadFile(os.Getenv("BALSA_CONFIG_FILE"))
	file, _ = text.Document(file)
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

// askContainer asks every broker in this container through its local socket, which needs no address and no certificate.
func askContainer(ctx context.Context, path string) (answer string, err error) {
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
