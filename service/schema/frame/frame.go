// Package frame reads and writes the bytes by which a record names its schema. Confluent's serializers put them before
// the payload or into a header:
//
//	0 | ID (int32, big-endian)
//	1 | GUID (16 bytes)
//
// With Protobuf, the message indexes follow in the same place.
package frame

import (
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/google/uuid"
)

// The headers that name the schemas of a record. A header takes precedence over a prefix.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

const (
	magicID   = 0
	magicGUID = 1
)

// FirstBytes lists the bytes with which a prefixed payload can begin.
func FirstBytes() []byte { return []byte{magicID, magicGUID} }

// Ref names a schema by its GUID, or by its ID if the GUID is zero.
type Ref struct {
	ID   int32
	GUID uuid.UUID
}

func (r Ref) String() string {
	if r.GUID != uuid.Nil {
		return r.GUID.String()
	}
	return strconv.Itoa(int(r.ID))
}

// Cut splits a header's value or a prefixed payload into the reference and the bytes that follow it.
func Cut(b []byte) (ref Ref, rest []byte, ok bool) {
	switch {
	case len(b) >= 5 && b[0] == magicID:
		return Ref{ID: int32(binary.BigEndian.Uint32(b[1:]))}, b[5:], true
	case len(b) >= 17 && b[0] == magicGUID:
		ref.GUID = uuid.UUID(b[1:17])
		return ref, b[17:], ref.GUID != uuid.Nil
	}
	return Ref{}, nil, false
}

// Append appends the encoded reference to b.
func (r Ref) Append(b []byte) []byte {
	if r.GUID != uuid.Nil {
		return append(append(b, magicGUID), r.GUID[:]...)
	}
	return binary.BigEndian.AppendUint32(append(b, magicID), uint32(r.ID))
}

// Strategy determines the subject under which the schemas of a topic are registered.
type Strategy uint8

// Confluent's subject name strategies.
const (
	TopicName       Strategy = iota // TOPIC-key and TOPIC-value
	RecordName                      // the full name of the record
	TopicRecordName                 // TOPIC-, followed by the full name of the record
)

// Use is the place where a record names a schema.
type Use struct {
	Topic    string
	Key      bool // the key of the record, and not its value
	Strategy Strategy

	// VHost is the virtual host that knows the topic by this name. It is empty for the default one.
	VHost string
	// Former is set for a queue of another virtual host. It is the name that the cluster's registry has for the queue.
	Former string
}

// InCluster returns the same use under its former name.
func (u Use) InCluster() Use { return Use{Topic: u.Former, Key: u.Key, Strategy: u.Strategy} }

// Subject returns the subject of a record with the given full name. The strategy TopicName ignores the name.
func (u Use) Subject(record string) string {
	switch {
	case u.Strategy == RecordName:
		return record
	case u.Strategy == TopicRecordName:
		return u.Topic + "-" + record
	case u.Key:
		return u.Topic + "-key"
	}
	return u.Topic + "-value"
}

// ErrNotRegistered means that a schema is certainly not registered under the subject of a Use.
var ErrNotRegistered = errors.New("the schema is not registered under the topic's subject")
