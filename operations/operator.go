package operations

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/admin"
	"github.com/balsa-broker/balsa/kafka"
)

// Transport carries HTTP requests inside Kafka's protocol (kafka/operator.go). The host of a request is
// kafka.AnyBroker or the id of a broker.
type Transport struct{ Kafka *kgo.Client }

var ErrNoOperator = errors.New("the broker does not know this request: it is of an older version, or not Balsa. --http names a broker's HTTP address")

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	var message bytes.Buffer
	if err := r.Write(&message); err != nil {
		return nil, err
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(kafka.OperatorTag, message.Bytes())
	resp, err := t.Kafka.Request(r.Context(), AnyBroker{Request: req, Within: OperatorTimeout})
	if err != nil {
		return nil, err
	}
	var answer []byte
	resp.(*kmsg.DescribeClusterResponse).UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafka.OperatorTag {
			answer = value
		}
	})
	if answer == nil {
		return nil, ErrNoOperator
	}
	return http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), r)
}

// OperatorTimeout is longer than any route of the HTTP API takes.
const OperatorTimeout = 40 * time.Second

// HTTPError is an answer of the HTTP API that tells of no success.
type HTTPError struct {
	Status int
	Reason string
}

func (e *HTTPError) Error() string { return e.Reason }

// Get asks the HTTP API of any broker, and decodes the JSON of its answer into out.
func (a Client) Get(ctx context.Context, path string, out any) error {
	return a.Call(ctx, http.MethodGet, kafka.AnyBroker, path, nil, out)
}

// Call sends a request to the HTTP API of a broker: that with an id, or kafka.AnyBroker. in and out are JSON, and may be nil.
func (a Client) Call(ctx context.Context, method, host, path string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://"+host+path, &body)
	if err != nil {
		return err
	}
	r.Header.Set(admin.BrokerHeader, "yes")
	response, err := Transport{a.Kafka}.RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(response.Body) // it is in memory already
	switch {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		var refusal struct{ Reason string }
		_ = json.Unmarshal(answer, &refusal) // only the management API answers with JSON
		return &HTTPError{response.StatusCode, cmp.Or(refusal.Reason, strings.TrimSpace(string(answer)), response.Status)}
	case out == nil:
		return nil
	}
	return json.Unmarshal(answer, out)
}

// APIPath joins the parts of a path below /api. Each of them may contain slashes.
func APIPath(parts ...string) string {
	escaped := []string{"/api"}
	for _, p := range parts {
		escaped = append(escaped, url.PathEscape(p))
	}
	return strings.Join(escaped, "/")
}
