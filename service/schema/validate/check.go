package validate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

const (
	// maxUnknown limits the schemas that one Check asks the registry about. If there are more, and these are all
	// registered, the client must send the records again. The broker has caught up by then.
	maxUnknown = 1024
	// recentRefs is how many schemas can alternate in a batch without being looked up again.
	recentRefs = 8
)

// DecisionHeader marks the commit or rollback of half messages. A decision is never delivered, so it needs no schema.
const DecisionHeader = "balsa-half-decision"

// Headers are the names of the headers that Check.Visit reads. The slice must not be modified.
var Headers = []string{frame.KeyHeader, frame.ValueHeader, DecisionHeader}

// Record has the parts of a record that can name schemas. nil stands for null, or for a missing header. Of a repeated
// header, the last one applies.
type Record struct {
	Key, Value, KeyHeader, ValueHeader []byte

	decides bool // it has the DecisionHeader
}

// Check validates records that are accepted or rejected together. It is used by one goroutine, and keeps none of the
// records' memory.
type Check struct {
	v       *Validator
	rules   [4]rule // for the keys and values of the topic, and of its FixedTarget
	used    int     // the number of rules
	half    bool    // the topic is a queue of half messages
	records int32

	rejection *Rejection
	unknown   []question         // in the order of the records
	firstUse  map[question]int32 // the first record of each element of unknown
	overflow  bool               // unknown is incomplete
}

// rule is the validation of a topic's keys or of its values.
type rule struct {
	use    frame.Use
	recent [recentRefs]frame.Ref // a ring of the references that need no further lookup
	count  int                   // how many were ever added to recent
	// last begins with the encoded reference of the previous record, which has lastSize bytes.
	last     [guidSize]byte
	lastSize int
}

// The sizes of encoded references.
const idSize, guidSize = 1 + 4, 1 + 16

// repeats reports whether b begins with the reference of the previous record, as it does in most records.
func (r *rule) repeats(b []byte) bool {
	if r.lastSize == idSize {
		return len(b) >= idSize && string(b[:idSize]) == string(r.last[:idSize])
	}
	return r.lastSize == guidSize && len(b) >= guidSize && string(b[:guidSize]) == string(r.last[:])
}

type question struct {
	ref frame.Ref
	use frame.Use
}

var strategies = [...]frame.Strategy{
	config.TopicNameStrategy:       frame.TopicName,
	config.RecordNameStrategy:      frame.RecordName,
	config.TopicRecordNameStrategy: frame.TopicRecordName,
}

// Begin starts the check of records for a topic.
func (v *Validator) Begin(img *meta.Image, t *meta.Topic) (c Check) {
	c.v, c.half = v, t.Queue.Half()
	for _, t := range [...]*meta.Topic{t, FixedTarget(img, t)} {
		if t != nil {
			use := useOf(img, t)
			c.require(use, true, t.Schema.Key)
			c.require(use, false, t.Schema.Value)
		}
	}
	return c
}

// useOf returns the names that a topic has in the subjects of its virtual host.
func useOf(img *meta.Image, t *meta.Topic) frame.Use {
	vhost, name := meta.SplitQualified(t.Name)
	switch {
	case vhost != meta.DefaultVHost:
		return frame.Use{VHost: vhost, Topic: name}
	case t.VHost() == meta.DefaultVHost:
		return frame.Use{Topic: name}
	}
	local, _ := img.LocalTopicName(t.VHost(), t.Name)
	return frame.Use{VHost: t.VHost(), Topic: local, Former: t.Name}
}

func (c *Check) require(use frame.Use, key bool, s config.SubjectStrategy) {
	if s != config.NotValidated {
		use.Key = key
		use.Strategy = strategies[s]
		c.rules[c.used].use = use
		c.used++
	}
}

// Visit is Add for a record of a batch.
func (c *Check) Visit(r *record.Record) {
	if only := &c.rules[0]; r.NumHeaders == 0 && c.used == 1 && !only.use.Key && only.repeats(r.Value) {
		c.records++ // the most common case
		return
	}
	var parts Record // a composite literal would be built elsewhere and copied
	parts.Key, parts.Value = r.Key, r.Value
	if r.NumHeaders > 0 {
		for h := range r.Headers {
			parts.NoteHeader(h.Key, h.Value)
		}
	}
	c.Add(&parts)
}

// NoteHeader takes a header into account if it is one of Headers.
func (r *Record) NoteHeader(name, value []byte) {
	switch string(name) {
	case frame.KeyHeader:
		r.KeyHeader = value
	case frame.ValueHeader:
		r.ValueHeader = value
	case DecisionHeader:
		r.decides = len(value) > 0
	}
}

// Add adds the next record. It does not block.
func (c *Check) Add(r *Record) {
	for i := range c.used {
		rule, data, header := &c.rules[i], r.Value, r.ValueHeader
		if rule.use.Key {
			data, header = r.Key, r.KeyHeader
		}
		if data == nil || (c.half && r.decides) {
			continue
		}
		if header != nil {
			data = header
		}
		if !rule.repeats(data) && c.rejection == nil {
			c.lookUp(rule, data, header != nil)
		}
	}
	c.records++
}

func (c *Check) lookUp(r *rule, data []byte, inHeader bool) {
	problem := "it does not begin with a schema ID"
	if inHeader {
		problem = "its schema header holds neither an ID nor a GUID"
	}
	ref, rest, ok := frame.Cut(data)
	if !ok {
		c.rejection = reject(c.records, r.use, problem)
		return
	}
	r.lastSize = copy(r.last[:], data[:len(data)-len(rest)])
	if slices.Contains(r.recent[:min(r.count, recentRefs)], ref) {
		return
	}
	r.recent[r.count%recentRefs] = ref
	r.count++
	if c.overflow || (c.v != nil && c.v.registry.Known(ref, r.use)) {
		return
	}
	q := question{ref, r.use}
	switch _, noted := c.firstUse[q]; {
	case noted:
	case len(c.unknown) == maxUnknown:
		c.overflow = true
	default:
		if c.firstUse == nil {
			c.firstUse = map[question]int32{}
		}
		c.unknown, c.firstUse[q] = append(c.unknown, q), c.records
	}
}

func reject(index int32, use frame.Use, problem string) *Rejection {
	part := "value"
	if use.Key {
		part = "key"
	}
	return &Rejection{index, fmt.Sprintf("schema validation of topic '%s' rejects the %s: %s", use.Topic, part, problem)}
}

// Passed reports whether all records are already known to be valid, so that Wait need not be called.
func (c *Check) Passed() bool { return c.rejection == nil && len(c.unknown) == 0 }

// Wait ends the check. It returns nil, a *Rejection, or an error that wraps ErrUnavailable. It blocks only for schemas
// that this broker did not know, and not at all if ctx has ended.
func (c *Check) Wait(ctx context.Context) error {
	err := c.decide(ctx)
	switch {
	case err == nil || c.v == nil:
	case errors.Is(err, ErrUnavailable):
		c.v.unavailable.Add(float64(c.records))
	default:
		c.v.rejected.Add(float64(c.records))
	}
	return err
}

func (c *Check) decide(ctx context.Context) error {
	if c.rejection != nil {
		return c.rejection
	}
	for i, q := range c.unknown {
		if c.v == nil || ctx.Err() != nil {
			return ErrUnavailable
		}
		if i > 0 && c.v.registry.Known(q.ref, q.use) { // the first catch-up has brought it too
			continue
		}
		switch err := c.v.registry.CheckUse(ctx, q.ref, q.use); {
		case errors.Is(err, frame.ErrNotRegistered):
			return reject(c.firstUse[q], q.use, err.Error())
		case err != nil:
			// The cause is not wrapped: it concerns the registry's partition, and must not select the client's code.
			return fmt.Errorf("%w: %s", ErrUnavailable, err.Error())
		}
	}
	if c.overflow {
		return fmt.Errorf("%w: the batch names more than %d schemas that are new to this broker",
			ErrUnavailable, maxUnknown)
	}
	return nil
}
