package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/service/schema/frame"
)

// queueDecoder returns the decoder for the topic that stores a queue or a stream.
func (v *visit) queueDecoder(vhost, name string) *decoder {
	if t := v.c.o.Node().Image().Queue(vhost, name); t != nil {
		name, _ = v.space().LocalTopic(t.Name)
	}
	return v.decoder(name)
}

func (m *peeked) payload() payload {
	p := payload{data: m.Body}
	if p.data == nil {
		p.data = []byte{} // A body is never null.
	}
	switch header := m.properties.Headers[frame.ValueHeader].(type) {
	case []byte:
		p.header = header
	case string:
		p.header = []byte(header)
	}
	return p
}

// payload returns the body of a found message. Its header may be damaged; see foundDecoder.
func (m *foundEntry) payload() payload {
	p := payload{data: m.body()}
	if !bytes.Contains(m.Properties["headers"], []byte(frame.ValueHeader)) {
		return p
	}
	var headers map[string]json.RawMessage
	var header string
	_ = json.Unmarshal(m.Properties["headers"], &headers) // cannot fail, because the broker encoded the object
	if json.Unmarshal(headers[frame.ValueHeader], &header) == nil {
		p.header = []byte(header)
	}
	return p
}

// foundDecoder decodes the results of the management API's find. That API returns headers as JSON strings, which
// damages most GUIDs, so such a header is read from the message's record.
type foundDecoder struct {
	*decoder
	fetched []*kgo.Record // the latest fetch, which usually has the next message too
}

// exact returns the payload of a message with its header intact, and charges the time to a budget.
func (d *foundDecoder) exact(m *foundEntry, budget *decodeBudget) payload {
	p := m.payload()
	if budget.spent() || !bytes.ContainsRune(p.header, utf8.RuneError) {
		return p
	}
	i, ok := slices.BinarySearchFunc(d.fetched, m, func(r *kgo.Record, m *foundEntry) int {
		return cmp.Or(cmp.Compare(r.Partition, m.Partition), cmp.Compare(r.Offset, m.Offset))
	})
	if !ok {
		began := time.Now()
		metadata, err := d.v.topicOf(d.topic)
		if err == nil {
			d.fetched, err = d.v.recordsFrom(metadata.Topics[d.topic], m.Partition, m.Offset, minPartitionBytes)
		}
		budget.time += time.Since(began)
		if err != nil {
			p.err = fmt.Errorf("the schema header cannot be read: %w", err)
			return p
		}
		i = 0
	}
	p.header = lastHeader(d.fetched[i], frame.ValueHeader)
	return p
}

// bodyText returns what a search of a message's body examines.
func (d *foundDecoder) bodyText(m *foundEntry) []byte {
	if d.decoder == nil {
		return m.body()
	}
	return d.text(d.exact(m, &d.search))
}

func (d *foundDecoder) showBody(c *Content, m *foundEntry, limit int) {
	if d.decoder != nil {
		d.show(c, d.exact(m, &d.display), limit)
	}
}

// lacksBody reports whether a message has a schema, but only the beginning of its body was fetched.
func (d *foundDecoder) lacksBody(m foundEntry) bool {
	p := m.payload()
	return d.applies(p) && len(p.data) < m.Size
}
