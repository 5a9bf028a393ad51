package base

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/neterr"
)

// Commands use the brokers' HTTP API for operations that the Kafka protocol has no request for. They reach it either
// through --brokers, tunneled in the Kafka protocol, or directly through --http.

// HTTPFlag returns --http, for users who cannot reach a Kafka port.
func HTTPFlag() cli.Flag {
	return &cli.StringFlag{
		Name:  "http",
		Usage: "use this HTTP `ADDRESS` instead of --brokers; write https://ADDRESS if only this port uses TLS",
	}
}

// APIFlags appends the connection flags of a command that uses only the HTTP API, and --timeout unless it has one.
func APIFlags(own ...cli.Flag) []cli.Flag {
	flags := append(WithConnectFlags(own), HTTPFlag())
	if FindFlag(own, "timeout") != nil {
		return flags
	}
	return append(flags, &cli.DurationFlag{
		Name: "timeout", DefaultText: api.Timeout.String() + " per request", Usage: "maximum time for the command",
		Action: func(c *cli.Context, limit time.Duration) error {
			ctx, cancel := context.WithTimeout(c.Context, limit)
			context.AfterFunc(c.Context, cancel)
			c.Context = ctx
			return nil
		},
	})
}

// WithAPI runs f with a client for the HTTP API at --http or --brokers.
func WithAPI(c *cli.Context, f func(api.Client) error) error {
	return WithKafkaOrHTTP(c, func(cl *kgo.Client) error { return f(Tunnel(cl)) }, f)
}

// WithKafkaOrHTTP is WithAPI for a command that can do more on a Kafka connection. If overHTTP is nil, it needs one.
func WithKafkaOrHTTP(c *cli.Context, overKafka func(*kgo.Client) error, overHTTP func(api.Client) error) error {
	a, err := ConnectorOf(c)
	if err != nil {
		return err
	}
	if address := c.String("http"); address != "" && overHTTP != nil {
		client, err := a.HTTPClient(address)
		if err != nil {
			return err
		}
		return explainRefusal(overHTTP(client))
	}
	cl, err := a.idle.take(func() (*kgo.Client, error) { return a.Dial(c.Context, api.Timeout) })
	if err == nil {
		err := overKafka(cl)
		a.idle.put(cl, err != nil)
		return explainRefusal(err)
	}
	if client, ok := FallbackAPI(c.Context, c); ok && overHTTP != nil {
		return explainRefusal(overHTTP(client))
	}
	return err
}

// explainRefusal adds context to an error that consists only of the plain-text body of a response.
func explainRefusal(err error) error {
	switch e, ok := errors.AsType[*api.Error](err); {
	case !ok || !e.Plain:
		return err
	case e.Reason == "404 page not found":
		return errors.New("the broker does not support this request; it may run an older version")
	}
	return fmt.Errorf("the broker refuses: %w", err)
}

// CallAPI is like WithAPI for a single call that returns a value.
func CallAPI[T any](c *cli.Context, call func(api.Client) (T, error)) (result T, err error) {
	err = WithAPI(c, func(client api.Client) error {
		result, err = call(client)
		return err
	})
	return result, err
}

// InVHost calls a method such as api.Client.Queue in the virtual host that --vhost names.
func InVHost[A, T any](
	c *cli.Context, method func(api.Client, context.Context, string, A) (T, error), argument A,
) (T, error) {
	return CallAPI(c, func(client api.Client) (T, error) {
		return method(client, c.Context, c.String("vhost"), argument)
	})
}

// ReplaceNotFound replaces the management API's generic "Not Found" error with a specific message.
func ReplaceNotFound(err error, message string) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound && e.Reason == "Not Found" {
		return Errorf(ExitNotFound, "%s", message)
	}
	return err
}

// Tunnel returns a client for the HTTP API that sends its requests through a Kafka client.
func Tunnel(cl *kgo.Client) api.Client {
	client := operations.Client{Kafka: cl}.API()
	client.Transport = apiTransport{next: patientTransport{client.Transport}}
	return client
}

// FallbackAPI finds the HTTP port of a broker that accepts no Kafka clients, as happens while the broker has no
// controller. It uses --http if given. Otherwise it tries port 9644 on each host that --brokers lists with the default
// port 9092.
func FallbackAPI(ctx context.Context, c *cli.Context) (api.Client, bool) {
	a, err := ConnectorOf(c)
	if err != nil {
		return api.Client{}, false
	}
	if address := c.String("http"); address != "" {
		client, err := a.HTTPClient(address)
		return client, err == nil
	}
	for _, s := range a.seeds {
		host, port, err := net.SplitHostPort(s)
		if err != nil || port != "9092" {
			continue
		}
		client, err := a.HTTPClient(net.JoinHostPort(host, "9644"))
		if err != nil {
			continue
		}
		if _, err := CheckHealth(ctx, client, "/healthz"); err == nil {
			return client, true
		}
	}
	return api.Client{}, false
}

// HTTPClient returns a client for the HTTP port at HOST:PORT, which may have the prefix http:// or https://. Without a
// prefix, the client uses TLS if the Kafka connections use TLS.
func (a *Connector) HTTPClient(address string) (api.Client, error) {
	scheme, host, given := strings.Cut(address, "://")
	if !given {
		scheme, host = "http", address
		if a.tls != nil {
			scheme = "https"
		}
	}
	host = strings.TrimSuffix(host, "/")
	_, _, err := net.SplitHostPort(host)
	if _, malformed := url.Parse("//" + host); err != nil || malformed != nil ||
		(scheme != "http" && scheme != "https") {
		return api.Client{}, Usagef("--http: %q is not HOST:PORT", address)
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil
	t.DisableKeepAlives = true // The server also disables keep-alives.
	if scheme == "https" {
		if t.TLSClientConfig, err = a.httpTLS(); err != nil {
			return api.Client{}, Usagef("%v", err)
		}
	}
	return api.Client{Root: scheme + "://" + host, Transport: apiTransport{patientTransport{t}, a}}, nil
}

// httpTLS returns the TLS configuration for HTTPS, even if the Kafka ports are not encrypted.
func (a *Connector) httpTLS() (*tls.Config, error) {
	if a.tls != nil {
		return a.tls.Clone(), nil
	}
	return a.conf.ForcedTLS()
}

// apiTransport adds credentials to HTTPS requests, and gives connection errors an explanation and an exit code. It
// never sends credentials over plain HTTP.
type apiTransport struct {
	next      http.RoundTripper
	connector *Connector // nil for a tunnel, whose Kafka connection is already authenticated
}

func (t apiTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.send(r)
	if err == nil && response.StatusCode == http.StatusUnauthorized && t.withholdsLogin(r) {
		_ = response.Body.Close()
		return nil, Errorf(ExitRefused, "%s asks for a login, but the command sends credentials only over HTTPS; "+
			"omit --http to use the Kafka port, or give the HTTP port a certificate", r.URL.Host)
	}
	if err == nil || errors.Is(err, api.ErrUnsupported) {
		return response, err
	}
	if operations.Refused(err) { // A tunnel has reconnected with a credential that is no longer valid.
		return nil, WithCode(ExitRefused, err)
	}
	if t.connector == nil { // The host of a tunnel is no address.
		return nil, Errorf(ExitUnreachable, "no broker answers (%w)", neterr.Cause(err))
	}
	root := r.URL.Scheme + "://" + r.URL.Host
	if e, ok := errors.AsType[*neterr.TLSError](neterr.Cause(err)); ok {
		return nil, Errorf(ExitRefused, "%s: %w%s", root, e, t.connector.tlsAdvice(e.Fault))
	}
	return nil, Errorf(ExitUnreachable, "no broker answers at %s (%w)", root, neterr.Cause(err))
}

// withholdsLogin reports whether the command has credentials that send omits from a request.
func (t apiTransport) withholdsLogin(r *http.Request) bool {
	isProbe := r.URL.Path == "/healthz" || strings.HasPrefix(r.URL.Path, "/readyz") // They need no login.
	return !isProbe && t.connector != nil && t.connector.conf.LogsIn() && r.URL.Scheme != "https"
}

func (t apiTransport) send(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" || !t.connector.conf.LogsIn() {
		return t.next.RoundTrip(r)
	}
	conf := t.connector.conf
	r = r.Clone(r.Context())
	if conf.Mechanism == "OAUTHBEARER" {
		token, err := conf.Token(r.Context())
		if err != nil {
			return nil, err
		}
		r.Header.Set("Authorization", "Bearer "+token)
	} else {
		r.SetBasicAuth(conf.User, conf.Password)
	}
	return t.next.RoundTrip(r)
}

// healthTimeout bounds one health check.
const healthTimeout = 3 * time.Second

// CheckHealth returns the response of /readyz or /healthz. It also returns an error if the status is not 200.
func CheckHealth(ctx context.Context, client api.Client, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	body, status, err := client.Raw(ctx, http.MethodGet, path, 16<<10)
	answer := strings.TrimSpace(string(body))
	if err == nil && status != http.StatusOK {
		err = Errorf(ExitUnhealthy, "not ready: %s", strings.TrimPrefix(answer, "not ready: "))
	}
	return answer, err
}
