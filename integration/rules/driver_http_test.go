//go:build integration

package rules

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/balsa-broker/balsa/internal/retry"
)

// httpStatus is the error for a response that reports no success.
type httpStatus int

func (s httpStatus) Error() string { return fmt.Sprint("status ", int(s)) }

func (s httpStatus) Is(target error) bool {
	return s == http.StatusTooManyRequests && target == errOverQuota
}

// request sends a request to HOST:PORT/PATH, and returns the body of the response.
func (b *broker) request(ctx context.Context, user login, method, target string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if user.name != "" {
		request.SetBasicAuth(user.name, user.password)
	}
	transport := &http.Transport{TLSClientConfig: b.withoutCertificate, DisableKeepAlives: true}
	if user.certificate {
		transport.TLSClientConfig = b.withCertificate(user)
	}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %w: %s", method, request.URL.Path, httpStatus(response.StatusCode), answer)
	}
	return answer, err
}

// api sends and receives JSON. Both in and out may be nil.
func (c *cell) api(user login, method, path string, in object, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	answer, err := c.request(c.Context(), user, method, c.node.HTTPAddr+path, body)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(answer, out)
}

func queuePath(name string) string { return "/api/queues/%2F/" + url.PathEscape(name) }

func httpSender(c *cell, user login, to *destination) (sendFunc, error) {
	return func(m message) error {
		properties := object{}
		if m.userID != "" {
			properties["user_id"] = m.userID
		}
		var result struct{ Routed bool }
		err := c.api(user, http.MethodPost, "/api/exchanges/%2F/"+cmp.Or(m.exchange, "amq.default")+"/publish", object{
			"routing_key": m.routingKey(to), "properties": properties,
			"payload": []byte(m.body), "payload_encoding": "base64",
		}, &result)
		if err == nil && !result.Routed {
			return errors.New("not routed")
		}
		return err
	}, nil
}

type httpMessage struct {
	Payload    string
	RoutingKey string `json:"routing_key"`
	Properties struct{ Headers object }
}

// httpReader polls a queue with get, and a topic with find.
func httpReader(c *cell, user login, from source) (receiveFunc, error) {
	get := object{"count": 1, "encoding": "auto", "ackmode": "ack_requeue_false"}
	return func() (_ delivery, err error) {
		for err == nil {
			var found struct{ Messages []httpMessage }
			if from.isQueue {
				err = c.api(user, http.MethodPost, queuePath(from.name)+"/get", get, &found.Messages)
			} else {
				find := fmt.Sprintf("/find?partition=%d&offset=%d", from.partition, from.offset)
				err = c.api(user, http.MethodGet, queuePath(from.name)+find, nil, &found)
			}

			if len(found.Messages) > 0 {
				from.offset++
				m := found.Messages[0]
				key, _ := m.Properties.Headers["x-kafka-key"].(string)
				return delivery{key: cmp.Or(key, m.RoutingKey), body: m.Payload}, nil
			}
			err = cmp.Or(err, retry.Sleep(c.Context(), pollInterval))
		}
		return delivery{}, err
	}, nil
}

func httpManager(c *cell, user login) (manager, error) {
	return manager{
		declare: func(name string, partitions int32) error {
			declaration := object{"durable": true, "arguments": object{"x-partitions": partitions}}
			return c.api(user, http.MethodPut, queuePath(name), declaration, nil)
		},
		delete: func(name string, only condition) error {
			path := queuePath(name)
			if only != always {
				path += "?" + string(only) + "=true"
			}
			return c.api(user, http.MethodDelete, path, nil, nil)
		},
	}, nil
}
