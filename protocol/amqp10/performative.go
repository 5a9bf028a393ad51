package amqp10

import "math"

// This file has the fields of the performatives that a broker needs. A field of the type Value shares memory with the
// frame.

// fields reads the fields of a composite in order. Trailing fields may be absent.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) next() (v Value) {
	if len(f.rest) > 0 {
		v, f.rest = cut(f.rest)
	}
	return v
}

func (f *fields) skip(n int) {
	for range n {
		f.next()
	}
}

// typed reads a field that is null or has the given type.
func (f *fields) typed(t Type) Value {
	v := f.next()
	if v.Type() == t {
		return v
	}
	f.bad = f.bad || !v.IsNull()
	return nil
}

func (f *fields) flag() bool { return f.typed(TypeBool).IsTrue() }

// optional reads an unsigned number of up to 32 bits.
func (f *fields) optional() (n uint32, present bool) {
	v := f.next()
	u, present := v.Uint()
	f.bad = f.bad || u > math.MaxUint32 || (!present && !v.IsNull())
	return uint32(u), present
}

func (f *fields) or(fallback uint32) uint32 {
	if n, present := f.optional(); present {
		return n
	}
	return fallback
}

func (f *fields) required() uint32 {
	n, present := f.optional()
	f.bad = f.bad || !present
	return n
}

func (f *fields) err(composite string) error {
	if f.bad {
		return Errorf(DecodeError, "a field of %s is missing or has the wrong type", composite)
	}
	return nil
}

// Field returns the element of a list at an index.
func (v Value) Field(index int) Value {
	if v.Type() != TypeList {
		return nil
	}
	f := fields{rest: v.items()}
	f.skip(index)
	return f.next()
}

// Open negotiates a connection.
type Open struct {
	ContainerID, Hostname string
	MaxFrameSize          uint32
	ChannelMax            uint16
	IdleMillis            uint32 // 0: the peer needs no heartbeats
	Offered, Properties   Value
}

// ReadOpen decodes the fields of a frame. The same holds for the other Read functions in this file.
func ReadOpen(list Value) (o Open, err error) {
	f := fields{rest: list.items()}
	o.ContainerID, o.Hostname = f.typed(TypeString).Text(), f.typed(TypeString).Text()
	o.MaxFrameSize, o.ChannelMax, o.IdleMillis = f.or(math.MaxUint32), uint16(f.or(math.MaxUint16)), f.or(0)
	f.skip(2) // the locales
	o.Offered = f.next()
	f.skip(1) // desired-capabilities
	o.Properties = f.typed(TypeMap)
	return o, f.err("open")
}

// Encode returns the argument for AppendFrame.
func (o *Open) Encode() Described {
	return Composite(DescribesOpen, o.ContainerID, orNull(o.Hostname), o.MaxFrameSize, o.ChannelMax,
		orNull(o.IdleMillis), nil, nil, o.Offered, nil, o.Properties)
}

// orNull replaces a zero value by null.
func orNull[T comparable](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}

// Begin begins a session.
type Begin struct {
	RemoteChannel                                             Value // set in a reply
	NextOutgoingID, IncomingWindow, OutgoingWindow, HandleMax uint32
}

func ReadBegin(list Value) (Begin, error) {
	f := fields{rest: list.items()}
	b := Begin{f.typed(TypeUshort), f.required(), f.required(), f.required(), f.or(math.MaxUint32)}
	return b, f.err("begin")
}

// Encode returns the argument for AppendFrame.
func (b *Begin) Encode() Described {
	return Composite(DescribesBegin, b.RemoteChannel, b.NextOutgoingID, b.IncomingWindow, b.OutgoingWindow, b.HandleMax)
}

// Settle modes of the sender and of the receiver.
const (
	SendUnsettled, SendSettled, SendMixed = 0, 1, 2
	ReceiveFirst, ReceiveSecond           = 0, 1
)

// Attach attaches a link.
type Attach struct {
	Name                  string
	Handle                uint32
	Receiver              bool // the role of the peer that sends this frame
	SendMode, ReceiveMode uint8
	Source, Target        Value
	Resumes               bool // the peer has unsettled deliveries of an earlier link
	DeliveryCount         uint32
	MaxMessageSize        uint64 // 0: no limit
	Properties            Value
}

func ReadAttach(list Value) (a Attach, err error) {
	f := fields{rest: list.items()}
	a.Name, a.Handle, a.Receiver = f.typed(TypeString).Text(), f.required(), f.flag()
	a.SendMode, a.ReceiveMode = uint8(f.or(SendMixed)), uint8(f.or(ReceiveFirst))
	a.Source, a.Target = f.typed(TypeDescribed), f.typed(TypeDescribed)
	unsettled, incomplete := f.typed(TypeMap), f.flag()
	a.Resumes = incomplete || len(unsettled.items()) > 0
	a.DeliveryCount = f.or(0)
	a.MaxMessageSize, _ = f.next().Uint()
	f.skip(2) // the capabilities
	a.Properties = f.typed(TypeMap)
	return a, f.err("attach")
}

// Encode returns the argument for AppendFrame.
func (a *Attach) Encode() Described {
	var count any
	if !a.Receiver {
		count = a.DeliveryCount
	}
	return Composite(DescribesAttach, a.Name, a.Handle, a.Receiver, a.SendMode, a.ReceiveMode, a.Source, a.Target,
		nil, nil, count, orNull(a.MaxMessageSize), nil, nil, a.Properties)
}

// Terminus is the source or target of a link.
type Terminus struct {
	Address      string
	Dynamic      bool
	Capabilities Value

	// Only a source has the fields below.
	DistributionMode Symbol
	Filters          Value // a map
}

// ReadTerminus decodes Attach.Source or Attach.Target.
func ReadTerminus(v Value) (t Terminus, err error) {
	kind, list := v.Descriptor()
	switch {
	case v.IsNull():
		return t, nil
	case kind == DescribesCoordinator:
		return t, Errorf(NotImplemented, "transactions are not supported")
	case (kind != DescribesSource && kind != DescribesTarget) || list.Type() != TypeList:
		return t, Errorf(DecodeError, "the source or target has the wrong type")
	}
	f := fields{rest: list.items()}
	t.Address = f.next().Text()
	f.skip(3) // durable, expiry-policy, timeout
	t.Dynamic = f.flag()
	f.skip(1) // dynamic-node-properties
	if kind == DescribesSource {
		t.DistributionMode, t.Filters = Symbol(f.next().Text()), f.typed(TypeMap)
		f.skip(2) // default-outcome, outcomes
	}
	t.Capabilities = f.next()
	return t, f.err("a source or target")
}

const expiresWithLink Symbol = "link-detach"

var outcomes = Symbols{"amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list"}

// Source encodes the terminus as a source.
func (t *Terminus) Source() Value {
	return Append(nil, Composite(DescribesSource, orNull(t.Address), nil, expiresWithLink, nil, t.Dynamic, nil,
		orNull(t.DistributionMode), t.Filters, Released, outcomes, t.Capabilities))
}

// Target encodes the terminus as a target.
func (t *Terminus) Target() Value {
	return Append(nil, Composite(DescribesTarget, orNull(t.Address), nil, expiresWithLink, nil, t.Dynamic, nil,
		t.Capabilities))
}

// Flow reports the windows of a session, and optionally the credit of a link. Absent counters read as 0, which is
// where this broker starts its own.
type Flow struct {
	NextIncomingID, IncomingWindow, NextOutgoingID, OutgoingWindow uint32

	HasLink, HasCount, HasCredit  bool
	Handle, DeliveryCount, Credit uint32
	Available                     Value // a uint, if the sender knows how many messages it has
	Drain, Echo                   bool
}

func ReadFlow(list Value) (w Flow, err error) {
	f := fields{rest: list.items()}
	w.NextIncomingID, w.IncomingWindow = f.or(0), f.required()
	w.NextOutgoingID, w.OutgoingWindow = f.required(), f.required()
	w.Handle, w.HasLink = f.optional()
	w.DeliveryCount, w.HasCount = f.optional()
	w.Credit, w.HasCredit = f.optional()
	w.Available = f.next()
	w.Drain, w.Echo = f.flag(), f.flag()
	return w, f.err("flow")
}

// Encode returns the argument for AppendFrame.
func (w *Flow) Encode() Described {
	list := []any{w.NextIncomingID, w.IncomingWindow, w.NextOutgoingID, w.OutgoingWindow}
	if w.HasLink {
		list = append(list, w.Handle, w.DeliveryCount, w.Credit, w.Available, w.Drain, w.Echo)
	}
	return Composite(DescribesFlow, list...)
}

// Transfer carries a message, or a part of one.
type Transfer struct {
	Handle, ID, Format            uint32
	HasID, Settled, More, Aborted bool
	State                         Value
}

func ReadTransfer(list Value) (t Transfer, err error) {
	f := fields{rest: list.items()}
	t.Handle = f.required()
	t.ID, t.HasID = f.optional()
	f.skip(1) // delivery-tag
	t.Format, t.Settled, t.More = f.or(0), f.flag(), f.flag()
	f.skip(1) // rcv-settle-mode
	t.State = f.typed(TypeDescribed)
	f.skip(1) // resume
	t.Aborted = f.flag()
	return t, f.err("transfer")
}

// Disposition reports the state of an inclusive range of deliveries.
type Disposition struct {
	Receiver    bool // the role of the peer that sends this frame
	First, Last uint32
	Settled     bool
	State       Value
}

func ReadDisposition(list Value) (d Disposition, err error) {
	f := fields{rest: list.items()}
	d.Receiver, d.First = f.flag(), f.required()
	d.Last, d.Settled, d.State = f.or(d.First), f.flag(), f.typed(TypeDescribed)
	return d, f.err("disposition")
}

func ReadDetach(list Value) (handle uint32, closed bool, err error) {
	f := fields{rest: list.items()}
	handle, closed = f.required(), f.flag()
	return handle, closed, f.err("detach")
}
