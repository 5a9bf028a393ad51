package console

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// A page has this budget once for its search, and once for the messages that it shows.
const (
	decodeBytes = 64 << 20 // of JSON
	decodeTime  = 4 * time.Second
)

// schemaCacheBytes limits the parsed schemas that a page keeps.
const schemaCacheBytes = 16 << 20

var errDecodedEnough = errors.New("this page has reached its decoding limit; open the message by itself")

var contextParam = field{name: "schema-context", help: "The context in which schema IDs are looked up, such as .eu."}

// ContentSchema is the schema that a key or a value names.
type ContentSchema struct {
	ID      string `json:"id"` // a number or a GUID
	Type    string `json:"type"`
	Subject string `json:"subject,omitempty"` // one use of the schema; unknown for a GUID
	Version int    `json:"version,omitempty"`
	Message string `json:"message,omitempty"` // the full name of the Protobuf message or Avro type
	// Warnings say what the decoded JSON omits, or which other reading the bytes have.
	Warnings []string `json:"warnings,omitempty"`

	ambiguous bool // another context has the same ID
}

// ShortMessage returns the name of the message without its package.
func (s *ContentSchema) ShortMessage() string {
	return s.Message[strings.LastIndexByte(s.Message, '.')+1:]
}

// Link returns the URL of the schema's page, or of the list of its subjects.
func (s *ContentSchema) Link() string {
	if s.Subject == "" {
		return link("subjects", "id", s.ID)
	}
	return link("subject", "subject", s.Subject, "version", s.Version)
}

// payload is a complete key or value, with the header that may name its schema.
type payload struct {
	key          bool
	header, data []byte
	err          error // why the header could not be read
}

func keyPayload(r *kgo.Record) payload {
	return payload{key: true, header: lastHeader(r, frame.KeyHeader), data: r.Key}
}

func valuePayload(r *kgo.Record) payload {
	return payload{header: lastHeader(r, frame.ValueHeader), data: r.Value}
}

func lastHeader(r *kgo.Record, name string) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

type decodeBudget struct {
	bytes int
	time  time.Duration
}

func (b *decodeBudget) spent() bool { return b.bytes >= decodeBytes || b.time >= decodeTime }

// decoder decodes the messages of one page for one visitor, and must not outlive that page. A nil decoder leaves all
// messages as they are.
type decoder struct {
	v               *visit
	topic           string
	serde           *serde.Decoder // created on first use
	search, display decodeBudget

	busy      bool  // the page has waited for its turn in vain, and does not wait again
	undecoded error // the first reason why the search had to use the bytes of a message
}

// decoder returns nil if the cluster has no schemas, or if the visitor has asked for bytes.
func (v *visit) decoder(topic string) *decoder {
	topic, hasRegistry := v.schemaTopic(topic)
	if v.query.Get("bytes") == "true" || !hasRegistry {
		return nil
	}
	return &decoder{v: v, topic: topic}
}

// applies reports whether a payload seems to name a schema. It is cheap.
func (d *decoder) applies(p payload) bool {
	if d == nil || p.data == nil {
		return false
	}
	ref, _, ok := frame.Cut(p.data)
	return p.header != nil || (ok && (ref.ID > 0 || ref.GUID != uuid.Nil))
}

func (d *decoder) decode(p payload, budget *decodeBudget) serde.Decoded {
	if p.err != nil {
		return serde.Decoded{Err: p.err}
	}
	if d.serde == nil {
		d.serde = serde.NewDecoder(d.v.registry(), serde.Options{
			CacheBytes: schemaCacheBytes, Timeout: registryTime, Context: d.v.query.Get(contextParam.name),
		})
		d.busy = d.v.takePlace() != nil
	}
	out, began := serde.Decoded{Err: errSchemasBusy}, time.Now()
	if !d.busy {
		err := d.v.convert(func() error {
			out = d.serde.Decode(d.v.ctx, frame.Use{Topic: d.topic, Key: p.key}, p.header, p.data)
			return nil
		})
		d.busy = err != nil
	}
	budget.bytes += len(out.JSON)
	budget.time += time.Since(began)
	if d.busy || errors.Is(out.Err, serde.ErrUnavailable) {
		d.v.seen = "" // A live page tries again, even if no record arrives.
	}
	return out
}

// searchable returns the JSON of a payload, or nil if it has none. The caller checks searchedEnough between messages.
func (d *decoder) searchable(p payload) []byte {
	if !d.applies(p) {
		return nil
	}
	out := d.decode(p, &d.search)
	if d.undecoded == nil {
		d.undecoded = out.Err
	}
	return out.JSON
}

// text returns the JSON of a payload for a search, or else its bytes.
func (d *decoder) text(p payload) []byte {
	if json := d.searchable(p); json != nil {
		return json
	}
	return p.data
}

func (d *decoder) searchedEnough() bool { return d != nil && d.search.spent() }

// searchWarning says why a search may have missed messages, or returns "".
func (d *decoder) searchWarning() string {
	if d == nil || d.undecoded == nil {
		return ""
	}
	return "Some messages could not be decoded, so their bytes were searched. " + reasonOf(d.undecoded)
}

func reasonOf(err error) string { return sentence(fmt.Sprintf("%.*s", 2*listedBytes, err)) }

// keep copies a payload that is decoded only if its message ends up on the page.
func (d *decoder) keep(p payload) payload {
	if !d.applies(p) {
		return payload{}
	}
	p.header, p.data = bytes.Clone(p.header), bytes.Clone(p.data)
	return p
}

// show adds up to limit bytes of a payload's JSON to its content, or else the reason why there is none.
func (d *decoder) show(c *Content, p payload, limit int) {
	if !d.applies(p) {
		return
	}
	out := serde.Decoded{Err: errDecodedEnough}
	if !d.display.spent() {
		out = d.decode(p, &d.display)
	}
	if out.Type != "" {
		c.Schema = &ContentSchema{
			ID: out.Ref.String(), Type: string(out.Type), Subject: out.Subject, Version: out.Version,
			Message: fmt.Sprintf("%.*s", listedBytes, out.Message), ambiguous: out.Ambiguous,
		}
		for _, warning := range out.Warnings {
			c.Schema.Warnings = append(c.Schema.Warnings, fmt.Sprintf("%.*s", 2*listedBytes, warning))
		}
	}
	if out.Err != nil {
		c.DecodeError = reasonOf(out.Err)
		return
	}
	c.Decoded = new(jsonContent(out.JSON, limit))
}

// jsonContent is like contentOf for text that is known to be JSON.
func jsonContent(json []byte, limit int) Content {
	head := json
	if len(json) > limit {
		head = json[:min(limit, dumpedBytes)]
	}
	return Content{Kind: "json", Size: len(json), Cut: len(head) < len(json), Text: string(bytes.ToValidUTF8(head, nil))}
}
