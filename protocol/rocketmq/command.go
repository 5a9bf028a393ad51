package rocketmq

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
)

// Bits of Command.Flag.
const (
	FlagResponse = 1
	FlagOneWay   = 2 // the request gets no response
)

// Command is a request or a response. It is not safe for concurrent use.
type Command struct {
	Code     Code
	Language Language
	Version  int32
	Opaque   int32 // chosen by the sender of a request, and repeated in the response
	Flag     int32
	Encoding Encoding
	Remark   string
	// Fields may repeat a name, and the last value then applies. Java repeats the fields of a signed binary header.
	Fields []Field
	Body   []byte

	err error // the first failure of Int or IntOr
}

// Field is a named value in a header. All values are text.
type Field struct{ Name, Value []byte }

// Text returns a field with a text.
func Text(name, value string) Field { return Field{[]byte(name), []byte(value)} }

// Int returns a field with a number.
func Int[T ~int | ~int32 | ~int64](name string, value T) Field {
	return Field{[]byte(name), strconv.AppendInt(nil, int64(value), 10)}
}

func (c *Command) IsResponse() bool { return c.Flag&FlagResponse != 0 }
func (c *Command) IsOneWay() bool   { return c.Flag&FlagOneWay != 0 }

// Response returns an empty response to the request c.
func (c *Command) Response(code Code) Command {
	return Command{Code: code, Version: BrokerVersion, Opaque: c.Opaque, Flag: FlagResponse, Encoding: c.Encoding}
}

func (c *Command) lookup(name string) ([]byte, bool) {
	for i := range slices.Backward(c.Fields) {
		if f := &c.Fields[i]; string(f.Name) == name {
			return f.Value, true
		}
	}
	return nil, false
}

// Has reports whether the header has a field.
func (c *Command) Has(name string) bool {
	_, ok := c.lookup(name)
	return ok
}

// Bytes returns the value of a field without copying it, or nil.
func (c *Command) Bytes(name string) []byte {
	value, _ := c.lookup(name)
	return value
}

// Text returns the value of a field, or "".
func (c *Command) Text(name string) string { return string(c.Bytes(name)) }

// Bool reports whether a field has the value true.
func (c *Command) Bool(name string) bool { return string(c.Bytes(name)) == "true" }

// Int returns the value of a required numeric field. If the field is missing or is not a number, Int returns 0 and Err
// reports the problem.
func (c *Command) Int(name string) int64 {
	value, ok := c.lookup(name)
	if !ok {
		if c.err == nil {
			c.err = malformed("the field %s is missing", name)
		}
		return 0
	}
	return c.number(name, value)
}

// IntOr is like Int for an optional field.
func (c *Command) IntOr(name string, otherwise int64) int64 {
	value, _ := c.lookup(name)
	if len(value) == 0 {
		return otherwise
	}
	return c.number(name, value)
}

func (c *Command) number(name string, value []byte) int64 {
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err == nil {
		return n
	}
	if c.err == nil {
		c.err = malformed("the field %s must be an integer, not %.40q", name, value)
	}
	return 0
}

// Err returns the first problem that Int or IntOr has found.
func (c *Command) Err() error { return c.err }

// Clone returns a copy that shares no memory with c.
func (c *Command) Clone() Command {
	out := *c
	out.Body = bytes.Clone(c.Body)
	out.Fields = make([]Field, len(c.Fields))
	buf := make([]byte, 0, c.Size()-len(c.Body))
	keep := func(b []byte) []byte {
		buf = append(buf, b...)
		return buf[len(buf)-len(b) : len(buf) : len(buf)]
	}
	for i, f := range c.Fields {
		out.Fields[i] = Field{keep(f.Name), keep(f.Value)}
	}
	return out
}

// Size returns the number of bytes in the fields and the body.
func (c *Command) Size() int {
	size := len(c.Body)
	for _, f := range c.Fields {
		size += len(f.Name) + len(f.Value)
	}
	return size
}

func (c *Command) addField(name, value []byte) error {
	if len(c.Fields) == MaxFields {
		return fmt.Errorf("%w: the header has more than %d fields", ErrTooLarge, MaxFields)
	}
	c.Fields = append(c.Fields, Field{name, value})
	return nil
}

// Language is the programming language of a client.
type Language byte

var languages = [...]string{
	"JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP", "OMS", "RUST",
	"NODE_JS",
}

const (
	LanguageJava  Language = 0
	LanguageCPP   Language = 1 // also the Python packages that wrap the C++ client
	LanguageOther Language = 7
	LanguageGo    Language = 9
)

// String returns the name that JSON uses.
func (l Language) String() string {
	if int(l) >= len(languages) {
		l = LanguageOther
	}
	return languages[l]
}

// Versions are positions in RocketMQ's list of releases, in which each minor release has ten patch releases and each
// of those is preceded by a snapshot.
const (
	version400 = 213
	// VersionStandardJSON is 4.9.4, from which on clients expect the keys of JSON objects in quotes.
	VersionStandardJSON = 401
	// BrokerVersion is 5.3.3, the release that Balsa behaves like.
	BrokerVersion = 479
)

// Software describes a client library, for example "rocketmq-java 5.3.3". Only Java's client sends its own version.
func Software(l Language, version int32) string {
	name := "rocketmq-" + string(bytes.ToLower([]byte(l.String())))
	if l != LanguageJava || version < version400 {
		return name
	}
	n := (version - version400) / 2
	return fmt.Sprintf("%s %d.%d.%d", name, 4+n/100, n/10%10, n%10)
}
