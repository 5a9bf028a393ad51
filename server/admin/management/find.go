package management

import (
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// The most messages that one request can find or trace.
const (
	maxFind  = 1000
	maxTrace = 100
)

// find searches a queue or stream for messages. RabbitMQ has no such request.
func (a *handlers) find(r *http.Request) (any, error) { return a.search(r, false, maxFind) }

// trace searches like find, and also returns the history of each message.
func (a *handlers) trace(r *http.Request) (any, error) { return a.search(r, true, maxTrace) }

func (a *handlers) search(r *http.Request, trace bool, limit int64) (any, error) {
	if _, err := a.queueOf(r); err != nil {
		return nil, err
	}
	o, err := readSearch(r.URL.Query(), limit)
	if err != nil {
		return nil, err
	}
	o.VHost, o.Queue, o.Trace = pathValue(r, "vhost"), pathValue(r, "name"), trace
	o.FreeBytes = smallResponse
	o.Reserve = func() error { return a.reserveResponse(r) }
	found, err := sessionOf(r.Context()).Find(r.Context(), requestName(r), o)
	if err != nil {
		return nil, err
	}
	messages := []object{}
	for i := range found.Found {
		m, err := describeFound(&found.Found[i])
		if err != nil {
			return nil, err
		}
		messages = append(messages, m)
	}
	answer := object{"messages": messages, "read": found.Read}
	if found.Cursor != "" {
		answer["cursor"] = found.Cursor
	}
	return streamed{answer}, nil
}

var searchParameters = []string{
	"key", "message-id", "where", "since", "until", "partition", "offset", "count", "truncate", "cursor", "uncommitted",
	"may-contain",
}

func readSearch(query url.Values, limit int64) (o queue.Search, err error) {
	for name := range query {
		if !slices.Contains(searchParameters, name) {
			return o, badRequest(fmt.Sprintf("there is no parameter %q; there are %v", name, searchParameters))
		}
	}
	number := func(name string, least, most, otherwise int64) int64 {
		if !query.Has(name) {
			return otherwise
		}
		n, wrong := strconv.ParseInt(query.Get(name), 10, 64)
		if wrong != nil || n < least || n > most {
			err = badRequest(fmt.Sprintf("%s must be a number from %d to %d", name, least, most))
		}
		return n
	}
	const latest = 1 << 60 // Unix milliseconds
	o.Selection = queue.Selection{
		MessageIDs: query["message-id"], Condition: query.Get("where"), Since: number("since", 0, latest, 0), Until: number("until", 1, latest, 0),
	}
	if query.Has("key") {
		o.Selection.Key = []byte(query.Get("key"))
	}
	if text := query.Get("may-contain"); text != "" {
		o.Selection.Body = &queue.BodySearch{
			Text: text, FirstBytes: frame.FirstBytes(), Header: []byte(frame.ValueHeader),
		}
	}
	o.Uncommitted = query.Get("uncommitted") == "true"
	if query.Has("partition") {
		o.Partition = new(int32(number("partition", 0, math.MaxInt32, 0)))
	}
	if query.Has("offset") {
		o.Offset = new(number("offset", 0, math.MaxInt64, 0))
	}
	o.Limit, o.Body, o.Cursor = int(number("count", 1, limit, 10)), int(number("truncate", 0, math.MaxInt32, -1)), query.Get("cursor")
	return o, err
}

// describeFound converts a search result to JSON. It uses the same field names as getMessages where they overlap.
func describeFound(f *queue.Found) (object, error) {
	p, err := checkProperties(f.Properties)
	if err != nil {
		return nil, err
	}
	m := object{
		"partition": f.Partition, "offset": f.Offset, "time": f.Time, "exchange": string(f.Exchange), "routing_key": string(f.RoutingKey), "properties": p,
		"payload_bytes": f.Size,
	}
	m["payload"], m["payload_encoding"] = encodeBytes(f.Body, false)
	if f.Key != nil {
		m["key"], m["key_encoding"] = encodeBytes(f.Key, false)
	}
	if f.State != "" {
		m["state"] = f.State
	}
	if f.History != nil {
		m["events"], m["complete"] = f.History.Events, f.History.Complete
	}
	return m, nil
}
