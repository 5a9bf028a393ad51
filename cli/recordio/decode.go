package recordio

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

const lookupTimeout = 10 * time.Second

// DecodeFlag returns --decode, which NewDecoder reads.
func DecodeFlag() cli.Flag {
	return &cli.BoolFlag{
		Name: "decode",
		Usage: "print Avro, Protobuf and JSON Schema data as JSON; this is the default on a terminal without " +
			"-o json, and --decode=false turns it off",
	}
}

// SchemaContextFlag returns --schema-context, which NewDecoder reads.
func SchemaContextFlag() cli.Flag {
	return &cli.StringFlag{Name: "schema-context", Usage: "with --decode: look up schema IDs in this `CONTEXT`"}
}

// Decoder decodes the records that a command prints or filters, and warns about those that stay bytes or are
// ambiguous. It is safe for concurrent use. A nil Decoder decodes nothing.
type Decoder struct {
	c *cli.Context
	// ctx ignores an interruption, after which the command still prints and commits the records that it has fetched.
	ctx     context.Context
	decoder *serde.Decoder
	tunnel  lazyTunnel

	failures, doubts *warnings

	mu sync.Mutex // guards messages
	// messages has the first message type of each topic's keys and values. It is nil if the output names the types,
	// and after the note that it does not.
	messages map[[2]string]string
}

// asksForBytes matches the verbs of --format that print the size or an encoding of a key or value.
var asksForBytes = regexp.MustCompile(`%[kvs]\{|%[KVSR]`)

// NewDecoder returns the decoder that --decode asks for, or nil. The caller closes it.
func NewDecoder(c *cli.Context) *Decoder {
	wanted := c.Bool("decode")
	if !c.IsSet("decode") {
		wanted = base.IsTerminal(c.App.Writer) && !base.JSONOutput(c) && !asksForBytes.MatchString(c.String("format"))
	}
	if !wanted {
		if c.IsSet("schema-context") {
			base.Notef(c, "warning: --schema-context has no effect without --decode")
		}
		return nil
	}
	d := &Decoder{
		c: c, ctx: context.WithoutCancel(c.Context), tunnel: lazyTunnel{c: c},
		failures: newWarnings(c, "more data is not decoded; --decode -o json shows each reason"),
		doubts:   newWarnings(c, "more data is ambiguous or incomplete; --decode -o json shows each reason"),
	}
	if !base.JSONOutput(c) {
		d.messages = map[[2]string]string{}
	}
	client := api.Client{Root: "http://" + api.AnyHost, Transport: &d.tunnel}
	if c.String("http") != "" {
		client, _ = base.FallbackAPI(c.Context, c) // With an invalid address, the command fails before it has a record.
	}
	d.decoder = serde.NewDecoder(base.Registry(c, client),
		serde.Options{Timeout: lookupTimeout, Context: c.String("schema-context"), CacheBytes: 256 << 20})
	return d
}

// Close closes the connection to the registry, if there is one.
func (d *Decoder) Close() {
	if d != nil {
		d.tunnel.close()
	}
}

// Key decodes the key of a record.
func (d *Decoder) Key(r *kgo.Record) serde.Decoded {
	if d == nil {
		return serde.Decoded{}
	}
	return d.report("key", r, d.decoder.Key(d.ctx, r))
}

// Value decodes the value of a record. A negative offset marks an AMQP message.
func (d *Decoder) Value(r *kgo.Record) serde.Decoded {
	if d == nil {
		return serde.Decoded{}
	}
	return d.report("value", r, d.decoder.Value(d.ctx, r))
}

// report warns once about each of the first few reasons.
func (d *Decoder) report(part string, r *kgo.Record, result serde.Decoded) serde.Decoded {
	d.noteMessage(part, r.Topic, result.Message)
	if result.Err == nil && len(result.Warnings) == 0 {
		return result
	}
	what := "a message"
	if r.Offset >= 0 {
		what = fmt.Sprintf("the %s at offset %d of %s:%d", part, r.Offset, r.Topic, r.Partition)
	}
	if result.Err != nil {
		d.failures.add(what+" is not decoded: ",
			strings.Replace(result.Err.Error(), api.ErrUnsupported.Error(), "the broker is too old, or not Balsa", 1))
	}
	for i, warning := range result.Warnings {
		if result.Ambiguous && i == len(result.Warnings)-1 {
			warning += "; choose one with --schema-context"
		}
		d.doubts.add(what+": ", warning)
	}
	return result
}

// noteMessage points out once that a topic has several message types, which can look the same in JSON.
func (d *Decoder) noteMessage(part, topic, message string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	place := [2]string{topic, part}
	switch first := d.messages[place]; {
	case message == "" || d.messages == nil:
	case first == "":
		d.messages[place] = message
	case first != message:
		d.messages = nil
		base.Notef(d.c, "the %ss have several types, such as %q and %q; --decode -o json names the type of each",
			part, first, message)
	}
}

// lazyTunnel connects at its first request, so that records without schemas cost nothing.
type lazyTunnel struct {
	c      *cli.Context
	mu     sync.Mutex // guards client
	client *kgo.Client
}

func (t *lazyTunnel) RoundTrip(r *http.Request) (*http.Response, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.client == nil {
		connector, err := base.ConnectorOf(t.c)
		if err != nil {
			return nil, err
		}
		if t.client, err = connector.Dial(r.Context(), lookupTimeout); err != nil {
			return nil, err
		}
	}
	return base.Tunnel(t.client).Transport.RoundTrip(r)
}

func (t *lazyTunnel) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.client != nil {
		t.client.Close()
	}
}
