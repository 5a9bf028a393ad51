package console

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

const (
	foundPerPage = 20
	// searchBatch is how many messages a body search fetches at a time. A page shows all matches of its last batch, so
	// it may have more than foundPerPage messages.
	searchBatch = 200
)

var findParams = []field{
	queueParam, vhostParam,
	{name: "message-id"},
	{name: "key", help: "The key of the record."},
	{name: "contains", help: "Only messages whose body contains this text, in upper or lower case."},
	{name: "where", help: "An SQL condition on headers and properties."},
	{name: "since", help: "A time: 2024-05-01 12:00 (UTC), or 2h for two hours ago."},
	{name: "partition"},
	{name: "offset"},
	{name: "history", help: "true: include the history of each message."},
	{name: "cursor", help: "The value of next from the previous page."},
}

// Found is a page of the messages in the log of a queue.
type Found struct {
	Queue    string         `json:"queue"`
	VHost    string         `json:"vhost"`
	Messages []FoundMessage `json:"messages"`
	Next     string         `json:"next,omitempty"` // the cursor of the next page, if there is one
	// SearchWarning says why the search could not decode some messages.
	SearchWarning string `json:"search_warning,omitempty"`
}

// FoundMessage is a message with its position and state.
type FoundMessage struct {
	QueueMessage
	Partition int32     `json:"partition"`
	Time      time.Time `json:"time"`
	State     string    `json:"state,omitempty"` // empty for a stream
	Events    []Event   `json:"events,omitempty"`
	// Incomplete is true if later events are missing.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Event is one event in the history of a message.
type Event struct {
	Time    time.Time `json:"time"`
	What    string    `json:"what"`
	Details string    `json:"details,omitempty"`
}

// findResponse is the response of the management API's find and trace.
type findResponse struct {
	Cursor   string
	Messages []foundEntry
}

type foundEntry struct {
	Partition       int32
	Offset, Time    int64
	Exchange, State string
	RoutingKey      string `json:"routing_key"`
	Properties      map[string]json.RawMessage
	Payload         string
	Encoding        string `json:"payload_encoding"`
	Size            int    `json:"payload_bytes"`
	Events          []api.TraceEvent
	Complete        *bool
}

func (m *foundEntry) body() []byte {
	if m.Encoding != "base64" {
		return []byte(m.Payload)
	}
	body, _ := base64.StdEncoding.DecodeString(m.Payload) // cannot fail, because the broker encoded the payload
	return body
}

// searchBodies runs a query for whole message bodies, batch by batch, and keeps the messages whose bodies match. It
// stops when it has a full page, or when it reaches the limit readBytes, readTime or that of the decoder.
func (v *visit) searchBodies(path string, query url.Values, d *foundDecoder) (all findResponse, err error) {
	match := containing(v.query.Get("contains"))
	query.Del("truncate")
	query.Set("may-contain", v.query.Get("contains")) // The leader skips most messages, but cannot decode any.
	if !strings.HasSuffix(path, "/trace") {           // tracing is expensive, so its batches stay small
		query.Set("count", fmt.Sprint(searchBatch))
	}
	deadline, read := time.Now().Add(readTime), 0
	for {
		var step findResponse
		if err := v.adm.API().Get(v.ctx, path+queryText(query), &step); err != nil {
			return all, err
		}
		for i, m := range step.Messages {
			if d.searchedEnough() {
				// A cursor is opaque, so ask for the one that follows the examined messages.
				var examined findResponse
				query.Set("count", fmt.Sprint(i))
				query.Set("truncate", "0")
				err := v.adm.API().Get(v.ctx, path+queryText(query), &examined)
				all.Cursor = examined.Cursor
				return all, err
			}
			read += m.Size
			if match(d.bodyText(&m)) {
				all.Messages = append(all.Messages, m)
			}
		}
		all.Cursor = step.Cursor
		spent := read >= readBytes || d.searchedEnough() || time.Now().After(deadline)
		if all.Cursor == "" || len(all.Messages) >= foundPerPage || spent {
			return all, nil
		}
		query.Set("cursor", step.Cursor)
	}
}

func readFind(v *visit) (*Found, error) {
	const limit = shownBytes / foundPerPage
	out := &Found{Queue: v.query.Get("queue"), VHost: vhostOf(v.query), Messages: []FoundMessage{}}
	query := url.Values{"count": {fmt.Sprint(foundPerPage)}, "truncate": {fmt.Sprint(limit + utf8.UTFMax)}}
	for _, name := range []string{"message-id", "key", "where", "partition", "offset", "cursor"} {
		query.Set(name, v.query.Get(name))
	}
	if since := strings.TrimSpace(v.query.Get("since")); since != "" {
		at, err := momentOf(since)
		if err != nil {
			return nil, err
		}
		query.Set("since", fmt.Sprint(at.UnixMilli()))
	}
	route := "find"
	if v.query.Get("history") == "true" {
		route = "trace"
	}
	var answer findResponse
	var err error
	path := api.Path("queues", out.VHost, out.Queue, route)
	d := &foundDecoder{decoder: v.queueDecoder(out.VHost, out.Queue)}
	if v.query.Get("contains") != "" {
		answer, err = v.searchBodies(path, query, d)
	} else {
		err = v.adm.API().Get(v.ctx, path+queryText(query), &answer)
		if err == nil && slices.ContainsFunc(answer.Messages, d.lacksBody) {
			query.Del("truncate")
			answer = findResponse{}
			err = v.adm.API().Get(v.ctx, path+queryText(query), &answer)
		}
	}
	if err != nil {
		return nil, missingIn(err, out.VHost, "queue", out.Queue)
	}
	out.Next, out.SearchWarning = answer.Cursor, d.searchWarning()
	for _, m := range answer.Messages {
		body := contentOf(m.body(), limit)
		d.showBody(&body, &m, limit)
		var headers map[string]json.RawMessage
		_ = json.Unmarshal(m.Properties["headers"], &headers) // the headers may be absent
		delete(m.Properties, "headers")
		found := FoundMessage{
			Offset: m.Offset, Exchange: m.Exchange, RoutingKey: m.RoutingKey, Body: body,
			Properties: headersOf(decoded(m.Properties), limit), Headers: headersOf(decoded(headers), limit),
			Partition: m.Partition, Time: timeOf(m.Time), State: m.State, Incomplete: m.Complete != nil && !*m.Complete,
		}
		found.Body.Size = m.Size
		for _, e := range m.Events {
			found.Events = append(found.Events, Event{timeOf(e.Time), e.What, operations.EventText(&e)})
		}
		out.Messages = append(out.Messages, found)
	}
	return out, nil
}

// decoded converts the JSON strings in an object to Go strings. Other values stay raw JSON, so that large numbers keep
// all of their digits.
func decoded(object map[string]json.RawMessage) map[string]any {
	out := map[string]any{}
	for name, raw := range object {
		var text *string
		out[name] = raw
		if json.Unmarshal(raw, &text) == nil && text != nil {
			out[name] = *text
		}
	}
	return out
}
