package base

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/clientconf"
	"github.com/balsa-broker/balsa/kafka"
	"github.com/balsa-broker/balsa/operations"
)

// The operator's API is what brokers do that Kafka has no request for: /v1/... of their HTTP server. Commands reach it through
// --brokers, inside Kafka's protocol, or through --http. Both give an *http.Client, so a command does not know which it uses.

const (
	OperatorTimeout = operations.OperatorTimeout
	MaxAnswerBytes  = 256 << 20
)

// HTTPFlag names a broker's HTTP server, for those who cannot reach a Kafka port.
func HTTPFlag() cli.Flag {
	return &cli.StringFlag{Name: "http", Usage: "ask this broker's HTTP `ADDRESS` instead of --brokers; https://ADDRESS if only this port is encrypted"}
}

// OperatorFlags are those of a command that only uses the operator's API.
func OperatorFlags(own ...cli.Flag) []cli.Flag { return append(WithConnectFlags(own), HTTPFlag()) }

// Operator sends requests to the operator's API.
type Operator struct {
	http *http.Client
	root string // of the URLs: http://HOST:PORT
	// connector says how an HTTP port was reached; nil: inside Kafka's protocol.
	connector *Connector
}

// WithOperator runs f with the API at --http or --brokers.
func WithOperator(c *cli.Context, f func(o Operator) error) error {
	a, err := ConnectorOf(c)
	if err != nil {
		return err
	}
	if address := c.String("http"); address != "" {
		o, err := a.HTTPOperator(address)
		if err != nil {
			return err
		}
		return f(o)
	}
	cl, err := a.Dial(c.Context, OperatorTimeout)
	if err == nil {
		defer cl.Close()
		return f(KafkaOperator(cl))
	}
	if o, ok := FallbackOperator(c.Context, c); ok {
		return f(o)
	}
	return err
}

// CallOperator is one call of the API at --http or --brokers.
func CallOperator(c *cli.Context, method, path, consent string, out any) error {
	return WithOperator(c, func(o Operator) error { return o.Call(c.Context, method, path, consent, out) })
}

func KafkaOperator(cl *kgo.Client) Operator { return BrokerOperator(cl, kafka.AnyBroker) }

// BrokerOperator asks the broker with an id, or kafka.AnyBroker.
func BrokerOperator(cl *kgo.Client, id string) Operator {
	return Operator{&http.Client{Transport: operations.Transport{Kafka: cl}, CheckRedirect: noRedirects}, "http://" + id, nil}
}

// FallbackOperator finds the HTTP server of a broker that takes no Kafka clients, as it does while it knows no controller: the one at
// --http, or the one on the default port where --brokers has the default port.
func FallbackOperator(ctx context.Context, c *cli.Context) (Operator, bool) {
	a, err := ConnectorOf(c)
	if err != nil {
		return Operator{}, false
	}
	if address := c.String("http"); address != "" {
		o, err := a.HTTPOperator(address)
		return o, err == nil
	}
	for _, s := range a.seeds {
		host, port, err := net.SplitHostPort(s)
		if err != nil || port != "9092" {
			continue
		}
		o, err := a.HTTPOperator(net.JoinHostPort(host, "9644"))
		if err != nil {
			continue
		}
		if _, err := o.Health(ctx, "/healthz"); err == nil {
			return o, true
		}
	}
	return Operator{}, false
}

// noRedirects does not follow redirects: what another path does was not asked for.
func noRedirects(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// Do makes one HTTP request and returns at most limit bytes of the answer. With consent, the name of a header that says yes, the broker may
// change something.
func (o Operator) Do(ctx context.Context, method, path, consent string, limit int64) (body []byte, status int, err error) {
	request, err := http.NewRequestWithContext(ctx, method, o.root+path, nil)
	if err != nil {
		return nil, 0, Usagef("%v", err)
	}
	if consent != "" {
		request.Header.Set(consent, "yes")
	}
	response, err := o.http.Do(request)
	if errors.Is(err, operations.ErrNoOperator) {
		return nil, 0, operations.ErrNoOperator
	}
	if err != nil {
		return nil, 0, o.unreachable(err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err = io.ReadAll(io.LimitReader(response.Body, limit))
	if err != nil {
		return nil, 0, Errorf(ExitUnreachable, "%s%s: %w", o.root, path, err)
	}
	return body, response.StatusCode, nil
}

// Call runs a method of the API and decodes the answer into out. A method that changes something needs the header that
// says so.
func (o Operator) Call(ctx context.Context, method, path, consent string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, OperatorTimeout)
	defer cancel()
	body, status, err := o.Do(ctx, method, path, consent, MaxAnswerBytes)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return WithCode(codeOfStatus(status), fmt.Errorf("the broker refuses: %s", cmp.Or(strings.TrimSpace(string(body)), fmt.Sprintf("%d %s", status, http.StatusText(status)))))
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("%s%s: %w", o.root, path, err)
	}
	return nil
}

// HTTPOperator reaches the operator's API at an HTTP port: HOST:PORT, or with http:// or https:// before it. Without that it is encrypted if the Kafka
// ports are.
func (a *Connector) HTTPOperator(address string) (Operator, error) {
	scheme, host, given := strings.Cut(address, "://")
	if !given {
		scheme, host = "http", address
		if a.tls != nil {
			scheme = "https"
		}
	}
	host = strings.TrimSuffix(host, "/")
	if _, _, err := net.SplitHostPort(host); err != nil || (scheme != "http" && scheme != "https") {
		return Operator{}, Usagef("--http: %q is not HOST:PORT", address)
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil
	t.DisableKeepAlives = true // as the server does
	o := Operator{&http.Client{Transport: t, CheckRedirect: noRedirects}, scheme + "://" + host, a}
	if scheme == "http" {
		return o, nil
	}
	var err error
	if t.TLSClientConfig, err = a.httpTLS(); err != nil {
		return Operator{}, Usagef("%v", err)
	}
	if a.conf.LogsIn() { // never over http: the password would be seen
		o.http.Transport = authTransport{t, a.conf}
	}
	return o, nil
}

// codeOfStatus is the exit code for a refusal of the HTTP port.
func codeOfStatus(status int) int {
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return ExitRefused
	}
	return ExitFailed
}

// httpTLS is how to encrypt HTTP, also where the Kafka ports are not encrypted.
func (a *Connector) httpTLS() (*tls.Config, error) {
	if a.tls != nil {
		return a.tls.Clone(), nil
	}
	conf := *a.conf
	conf.Protocol = "SSL"
	return conf.TLS()
}

// authTransport logs in with each request.
type authTransport struct {
	http.RoundTripper
	conf *clientconf.Config
}

// RoundTrip implements http.RoundTripper.
func (l authTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if l.conf.Mechanism == "OAUTHBEARER" {
		token, err := l.conf.Token()
		if err != nil {
			return nil, err
		}
		r.Header.Set("Authorization", "Bearer "+token)
	} else {
		r.SetBasicAuth(l.conf.User, l.conf.Password)
	}
	return l.RoundTripper.RoundTrip(r)
}

// healthTimeout bounds one look at a broker's health.
const healthTimeout = 3 * time.Second

// Health returns the answer of /readyz or /healthz. An answer that says no is an error, too.
func (o Operator) Health(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	body, status, err := o.Do(ctx, http.MethodGet, path, "", 16<<10)
	answer := strings.TrimSpace(string(body))
	if err == nil && status != http.StatusOK {
		err = Errorf(ExitUnhealthy, "not ready: %s", strings.TrimPrefix(answer, "not ready: "))
	}
	return answer, err
}
