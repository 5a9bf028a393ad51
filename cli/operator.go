package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/kafka"
	"github.com/balsa-broker/balsa/operations"
)

// The operator's API is what brokers do that Kafka has no request for: /v1/... of their HTTP server. Commands reach it through
// --brokers, inside Kafka's protocol, or through --http. Both give an *http.Client, so a command does not know which it uses.

const (
	operatorTimeout = operations.OperatorTimeout
	maxAnswerBytes  = 256 << 20
)

// httpFlag names a broker's HTTP server, for those who cannot reach a Kafka port.
func httpFlag() cli.Flag {
	return &cli.StringFlag{Name: "http", Usage: "ask this broker's HTTP `ADDRESS` instead of --brokers; https://ADDRESS if only this port is encrypted"}
}

// operatorFlags are those of a command that only uses the operator's API.
func operatorFlags(own ...cli.Flag) []cli.Flag { return append(withConnectFlags(own), httpFlag()) }

// operator sends requests to the operator's API.
type operator struct {
	http *http.Client
	root string // of the URLs: http://HOST:PORT
	// connector says how an HTTP port was reached; nil: inside Kafka's protocol.
	connector *connector
}

// withOperator runs f with the API at --http or --brokers.
func withOperator(c *cli.Context, f func(o operator) error) error {
	a, err := connectorOf(c)
	if err != nil {
		return err
	}
	if address := c.String("http"); address != "" {
		o, err := a.httpOperator(address)
		if err != nil {
			return err
		}
		return f(o)
	}
	cl, err := a.dial(c.Context, operatorTimeout)
	if err == nil {
		defer cl.Close()
		return f(kafkaOperator(cl))
	}
	if o, ok := fallbackOperator(c.Context, c); ok {
		return f(o)
	}
	return err
}

// callOperator is one call of the API at --http or --brokers.
func callOperator(c *cli.Context, method, path, consent string, out any) error {
	return withOperator(c, func(o operator) error { return o.call(c.Context, method, path, consent, out) })
}

func kafkaOperator(cl *kgo.Client) operator { return brokerOperator(cl, kafka.AnyBroker) }

// brokerOperator asks the broker with an id, or kafka.AnyBroker.
func brokerOperator(cl *kgo.Client, id string) operator {
	return operator{&http.Client{Transport: operations.Transport{Kafka: cl}, CheckRedirect: noRedirects}, "http://" + id, nil}
}

// fallbackOperator finds the HTTP server of a broker that takes no Kafka clients, as it does while it knows no controller: the one at
// --http, or the one on the default port where --brokers has the default port.
func fallbackOperator(ctx context.Context, c *cli.Context) (operator, bool) {
	a, err := connectorOf(c)
	if err != nil {
		return operator{}, false
	}
	if address := c.String("http"); address != "" {
		o, err := a.httpOperator(address)
		return o, err == nil
	}
	for _, s := range a.seeds {
		host, port, err := net.SplitHostPort(s)
		if err != nil || port != "9092" {
			continue
		}
		o, err := a.httpOperator(net.JoinHostPort(host, "9644"))
		if err != nil {
			continue
		}
		if _, err := o.health(ctx, "/healthz"); err == nil {
			return o, true
		}
	}
	return operator{}, false
}

// noRedirects does not follow redirects: what another path does was not asked for.
func noRedirects(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// do makes one HTTP request and returns at most limit bytes of the answer. With consent, the name of a header that says yes, the broker may
// change something.
func (o operator) do(ctx context.Context, method, path, consent string, limit int64) (body []byte, status int, err error) {
	request, err := http.NewRequestWithContext(ctx, method, o.root+path, nil)
	if err != nil {
		return nil, 0, usagef("%v", err)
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
		return nil, 0, errorf(exitUnreachable, "%s%s: %w", o.root, path, err)
	}
	return body, response.StatusCode, nil
}

// call runs a method of the API and decodes the answer into out. A method that changes something needs the header that
// says so.
func (o operator) call(ctx context.Context, method, path, consent string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	body, status, err := o.do(ctx, method, path, consent, maxAnswerBytes)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return withCode(codeOfStatus(status), fmt.Errorf("the broker refuses: %s", cmp.Or(strings.TrimSpace(string(body)), fmt.Sprintf("%d %s", status, http.StatusText(status)))))
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("%s%s: %w", o.root, path, err)
	}
	return nil
}
