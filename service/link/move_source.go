package link

// This file reads RabbitMQ's management API.

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/service/link/definition"
)

const (
	// maxSourceAnswer limits an answer of the management API. It holds the definitions of about 100,000 queues.
	maxSourceAnswer = 32 << 20
	// sourceTime bounds one request to one node.
	sourceTime = 10 * time.Second
)

// sourceAPI is a client for the management API of a move's source.
type sourceAPI struct {
	move *definition.Move
	dial func(ctx context.Context, address string) (net.Conn, error)
}

// get decodes the answer of the first node that gives one.
func (a sourceAPI) get(ctx context.Context, path string, into any) (err error) {
	for _, base := range a.move.APIs {
		if err = a.getFrom(ctx, base, path, into); err == nil {
			return nil
		}
		err = fmt.Errorf("the management API at %s: %w", base, err)
	}
	return err
}

func (a sourceAPI) getFrom(ctx context.Context, base *url.URL, path string, into any) error {
	// A redirect or a proxy would lead to a host that nobody has allowed (rule K5).
	login := a.move.Nodes[0]
	settings, err := tlsOf(login)
	if err != nil {
		return err
	}
	settings.ServerName = base.Hostname()
	transport := &http.Transport{
		TLSClientConfig: settings, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return a.dial(ctx, address) },
	}

	ctx, cancel := context.WithTimeoutCause(ctx, sourceTime, errNoAnswer)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base.String()+"/api/"+path, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth(login.User, login.Password)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("%w; check its URL, and that the plugin rabbitmq_management is enabled", err)
	}
	defer response.Body.Close()

	name, _, _ := strings.Cut(path, "?")
	switch response.StatusCode {
	case http.StatusOK:
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("it refuses the user %s; check the password, and the tag administrator", login.User)
	default:
		return fmt.Errorf("/api/%s has the status %d", name, response.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxSourceAnswer+1))
	switch {
	case err != nil:
		return err
	case len(body) > maxSourceAnswer:
		return fmt.Errorf("/api/%s has more than %d bytes", name, maxSourceAnswer)
	}
	if err := jsonv2.Unmarshal(body, into, erlangJSON); err != nil {
		return fmt.Errorf("/api/%s does not answer like RabbitMQ: %.200w", name, err)
	}
	return nil
}

// erlangJSON decodes RabbitMQ's answers, in which an empty object can appear as a list.
var erlangJSON = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.WithUnmarshalers(
	jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, into any) error {
		if d.PeekKind() == '[' && reflect.TypeOf(into).Elem().Kind() == reflect.Struct {
			return d.SkipValue()
		}
		return errors.ErrUnsupported
	}),
))

// sourceQueue is an entry of /api/queues.
type sourceQueue struct {
	Name, VHost, Type, State string
	Exclusive                bool
	AutoDelete               bool `json:"auto_delete"`
	Messages                 *int64
	Stats                    struct {
		Publish struct{ Rate float64 } `json:"publish_details"`
	} `json:"message_stats"`
}

func (q *sourceQueue) isStream() bool { return q.Type == "stream" }

// belongsToClients reports whether the queue ends with its consumers. The end of a link's consumer would delete it with
// its messages (rule K7).
func (q *sourceQueue) belongsToClients() bool { return q.Exclusive || q.AutoDelete }

func (a sourceAPI) queues(ctx context.Context) (list []sourceQueue, err error) {
	const columns = "name,vhost,type,state,exclusive,auto_delete,messages,message_stats.publish_details.rate"
	err = a.get(ctx, "queues"+a.scope()+"?columns="+columns, &list)
	return list, err
}

// scope returns the end of a path that lists only the selected virtual host, if there is one.
func (a sourceAPI) scope() string {
	if a.move.FromVHost == "" {
		return ""
	}
	return "/" + url.PathEscape(a.move.FromVHost)
}

// connectionRef names a connection in the entry of a channel or a consumer.
type connectionRef struct {
	Name       string
	Connection string `json:"connection_name"`
}

// census is what the source reports about its queues and clients. RabbitMQ's figures can be five seconds old.
type census struct {
	queues      []sourceQueue
	connections []struct {
		Name, User, VHost string
		Properties        struct {
			Name string `json:"connection_name"`
		} `json:"client_properties"`
	}
	channels []struct {
		Connection connectionRef           `json:"connection_details"`
		Stats      struct{ Publish int64 } `json:"message_stats"`
	}
	consumers []struct {
		Tag     string `json:"consumer_tag"`
		Queue   struct{ Name, VHost string }
		Channel connectionRef `json:"channel_details"`
	}
	exchanges []struct {
		Name, VHost string
		Delayed     int64 `json:"messages_delayed"` // reported by the plugin for delayed messages
	}
}

// census reads the clients before the queues, so that the counts include what a client published before it left.
func (a sourceAPI) census(ctx context.Context) (c census, err error) {
	prefix := ""
	if a.scope() != "" {
		prefix = "vhosts" + a.scope() + "/"
	}
	var reads errgroup.Group
	read := func(path string, into any) { reads.Go(func() error { return a.get(ctx, path, into) }) }
	read(prefix+"connections?columns=name,user,vhost,client_properties", &c.connections)
	read(prefix+"channels?columns=connection_details,message_stats.publish", &c.channels)
	read("consumers"+a.scope(), &c.consumers)
	read("exchanges"+a.scope()+"?columns=name,vhost,messages_delayed", &c.exchanges)
	if err := reads.Wait(); err != nil {
		return c, err
	}

	c.queues, err = a.queues(ctx)
	return c, err
}
