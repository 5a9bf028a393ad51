package base

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// Registry returns a client for the schema registry of a broker. --timeout limits each request.
func Registry(c *cli.Context, client api.Client) *sr.Client {
	return registryAt(c, ForRegistry(c, client))
}

func registryAt(c *cli.Context, client api.Client) *sr.Client {
	return serde.NewClient(client.Transport, client.Root+api.RegistryPath, cmp.Or(c.Duration("timeout"), api.Timeout))
}

// ForRegistry returns a client whose requests to the schema registry go to that of RegistryVHost.
func ForRegistry(c *cli.Context, client api.Client) api.Client {
	redirected := client
	vhost := sync.OnceValues(func() (string, error) { return RegistryVHost(c, client) })
	redirected.Transport = serde.InVHost(cmp.Or(client.Transport, http.DefaultTransport), vhost)
	return redirected
}

// RegistryVHost returns the virtual host whose registry a command uses, which is usually that of --vhost. Queues used
// the cluster's registry before there were teams, so commands for messages keep it until the team has a subject for
// their queue.
func RegistryVHost(c *cli.Context, client api.Client) (string, error) {
	vhost := cmp.Or(c.String("vhost"), meta.DefaultVHost)
	if vhost == meta.DefaultVHost || strings.HasPrefix(CommandPath(c), "schema ") {
		return vhost, nil
	}

	// An older broker does not know the path, and a user of the cluster's registry may have no access to the team's.
	var status api.RegistryStatus
	err := client.Get(context.WithoutCancel(c.Context), api.RegistryPathOf(vhost)+"/balsa/status", &status)
	refused := api.HasStatus(err, http.StatusNotFound) || api.HasStatus(err, http.StatusForbidden)
	if refused || errors.Is(err, api.ErrUnsupported) || status.State == api.RegistryUnused {
		return meta.DefaultVHost, nil
	}
	if err != nil {
		return "", err
	}

	queue := meta.QueueName{VHost: vhost, Name: cmp.Or(c.String("queue"), c.Args().First())}
	stays, err := serde.StaysInCluster(context.WithoutCancel(c.Context), registryAt(c, client), queue)
	if stays {
		return meta.DefaultVHost, nil
	}
	return vhost, err
}

// WithRegistry runs f with a client for the schema registry at --http or --brokers.
func WithRegistry(c *cli.Context, f func(*sr.Client) error) error {
	return WithAPI(c, func(client api.Client) error { return RegistryError(f(Registry(c, client))) })
}

// ErrNoRegistry means that a server does not know the registry's API.
var ErrNoRegistry = errors.New("the broker has no schema registry: it runs an older version, or is not Balsa")

// RegistryError gives an error of a schema registry's client its exit code.
func RegistryError(err error) error {
	if errors.Is(err, api.ErrUnsupported) {
		return ErrNoRegistry
	}
	if _, coded := err.(codedError); coded { //nolint:errorlint // Only the outermost code is the caller's choice.
		return err
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err // The client only adds the method and the URL, twice.
	}
	e, ok := errors.AsType[*sr.ResponseError](err)
	switch {
	case !ok:
		return err
	case e.StatusCode == http.StatusNotFound && e.ErrorCode == 0:
		return ErrNoRegistry
	case e.Message == "": // The body may be a whole page from a proxy.
		err = fmt.Errorf("HTTP status %d: %s", e.StatusCode, OneLine(Truncate(e.Error())))
	}
	switch e.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		return WithCode(ExitRefused, err)
	case http.StatusNotFound:
		return WithCode(ExitNotFound, err)
	case http.StatusServiceUnavailable:
		return WithCode(ExitUnreachable, err)
	}
	return err
}
