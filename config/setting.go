// Package config is the table of settings: names, types, defaults and limits as Kafka 4.x has them, with Balsa's own
// (flush.policy and balsa.*). Nothing else knows a setting by its string.
package config

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Type of a setting's value; the numbers are Kafka's config_type codes.
type Type int8

const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3
	Short   Type = 4
	Long    Type = 5
	Double  Type = 6
	List    Type = 7
	// Names of Java classes and secrets: only settings without effect have them.
	Class    Type = 8
	Password Type = 9
)

func (t Type) String() string {
	return [...]string{"UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"}[t]
}

// Source says where a value comes from; the numbers are Kafka's config_source codes.
type Source int8

const (
	SourceTopic          Source = 1 // set on the topic
	SourceBroker         Source = 2 // dynamic, on this broker
	SourceClusterDefault Source = 3 // dynamic, for all brokers
	SourceStatic         Source = 4 // file, environment or command line
	SourceDefault        Source = 5
	SourceLogger         Source = 6 // the level of a logger
	SourceClientMetrics  Source = 7
	SourceGroup          Source = 8
)

// Scope is what a setting belongs to.
type Scope int8

const (
	ScopeTopic Scope = iota + 1
	ScopeBroker
	ScopeGroup
	ScopeClientMetrics
)

// Mode says how a setting may change while the broker runs.
type Mode int8

const (
	// ReadOnly: set in the file, the environment or on the command line; a restart applies it.
	ReadOnly Mode = iota
	// PerBroker may be changed for one broker or for all.
	PerBroker
	// ClusterWide is meant to be changed for all brokers. A value for one broker is in force on that broker only, as in Kafka.
	ClusterWide
	// Dynamic is the mode of topic and group settings that act at once.
	Dynamic
)

func (m Mode) String() string {
	return [...]string{"read-only", "per-broker", "cluster-wide", "dynamic"}[m]
}

// synonym is a broker setting that gives a topic setting its default, in another unit perhaps.
type synonym struct {
	name string
	mul  int64 // topic value = broker value * mul; 0: the same
}

// Setting is one row of the table. Never changed after the package's initialisation.
type Setting struct {
	Name    string
	Type    Type
	Scope   Scope
	Mode    Mode
	Default string
	Null    bool // the default is null ("not set"), not Default
	// Kafka is Kafka's default where it differs, and Why the reason: the rows of the table of deviations. Why alone
	// is a deviation of behaviour.
	Kafka, Why string
	Sensitive  bool
	Doc        string

	synonyms   []synonym
	check      func(value string) error // of one value (of each element of a list)
	valid      string                   // the check in words, for the documentation
	alone      string                   // an element of the list that excludes all others
	mayBeEmpty bool                     // of a list that has a default
	fixed      bool                     // only the default is accepted
	inert      bool                     // accepted and kept, and Balsa does not act on it (yet): described as read-only
	unused     bool                     // a row of unusedSettings
	alias      string                   // the setting that this is another name of
	prefixed   bool                     // it can be set for one listener, see perListener
	advice     string                   // what to use instead of a fixed setting
	took       []string                 // values that older versions took and check refuses: see Error.Older
}

// own says that Kafka has no such setting.
func (s *Setting) own() bool { return strings.HasPrefix(s.Name, "balsa.") || s.Name == "flush.policy" }

func (s *Setting) readOnly() bool { return s.Mode == ReadOnly || s.inert || s.fixed }

// ErrInvalid is what every refused setting unwraps to.
var ErrInvalid = errors.New("invalid configuration")

// Error names the setting that was refused. Broker code answers Code with its text.
type Error struct {
	Name     string
	Scope    Scope
	Unknown  bool // there is no such setting
	ReadOnly bool // it cannot be changed while brokers run
	// Older: older versions took the value. A running installation that has it goes on with the default, and is warned.
	Older bool
	// Kept, with Older: the running installation goes on with the value itself, because its other parts work.
	Kept bool
	Msg  string
}

// keptError is the reason of a check that refuses a value which older versions took, and which stays in force: see Error.Kept.
type keptError string

func (e keptError) Error() string { return string(e) }

func (e *Error) Error() string { return e.Msg }
func (e *Error) Unwrap() error { return ErrInvalid }

// Code is Kafka's error code for the refusal: INVALID_REQUEST for a bad value of a broker and for client metrics, INVALID_CONFIG
// for all others.
func (e *Error) Code() int16 {
	const invalidConfig, invalidRequest = 40, 42
	if e.ReadOnly || (e.Scope == ScopeBroker && !e.Unknown) || (e.Scope == ScopeClientMetrics && e.Name != "match") {
		return invalidRequest
	}
	return invalidConfig
}

// maxValueBytes bounds one value, so that a request cannot fill the metadata.
const maxValueBytes = 32 << 10

// Check says whether value may be given to the setting.
func (s *Setting) Check(value string) error {
	bad := func(why string) *Error {
		if len(value) > 200 {
			value = value[:200] + "..."
		}
		return &Error{
			Name: s.Name, Scope: s.Scope, Older: slices.Contains(s.took, strings.TrimSpace(value)),
			Msg: fmt.Sprintf("Invalid value %s for configuration %s: %s", value, s.Name, why),
		}
	}
	if len(value) > maxValueBytes {
		return bad(fmt.Sprintf("longer than %d bytes", maxValueBytes))
	}
	v := strings.TrimSpace(value)
	var err error
	switch s.Type {
	case Boolean:
		if !strings.EqualFold(v, "true") && !strings.EqualFold(v, "false") {
			return bad("Expected value to be either true or false")
		}
	case Int:
		_, err = strconv.ParseInt(v, 10, 32)
	case Short:
		_, err = strconv.ParseInt(v, 10, 16)
	case Long:
		_, err = strconv.ParseInt(v, 10, 64)
	case Double:
		var f float64
		if f, err = strconv.ParseFloat(v, 64); err == nil && (math.IsNaN(f) || math.IsInf(f, 0)) {
			err = ErrInvalid
		}
	}
	if err != nil {
		return bad("Not a number of type " + s.Type.String())
	}
	if s.fixed && !strings.EqualFold(v, s.Default) {
		why := "Balsa supports only " + s.Default
		if s.Default == "" {
			why = "Balsa does not support it"
		}
		if s.advice != "" {
			why += "; " + s.advice
		}
		return bad(why)
	}
	if s.check == nil {
		return nil
	}
	vs := []string{v}
	if s.Type == List {
		vs = SplitList(v)
		if len(vs) == 0 && s.valid != "" && s.Default != "" && !s.mayBeEmpty {
			return bad("the list must not be empty")
		}
		if s.alone != "" && len(vs) > 1 && slices.Contains(vs, s.alone) {
			return bad(fmt.Sprintf("'%s' must stand alone", s.alone))
		}
	}
	for _, v := range vs {
		if err := s.check(v); err != nil {
			e := bad(err.Error())
			if _, kept := errors.AsType[keptError](err); kept {
				e.Older, e.Kept = true, true
			}
			return e
		}
	}
	return nil
}

// canonical is how a checked value is kept and shown.
func (s *Setting) canonical(v string) string {
	v = strings.TrimSpace(v)
	switch s.Type {
	case Boolean:
		return strings.ToLower(v)
	case List:
		return strings.Join(SplitList(v), ",")
	}
	return v
}

// SplitList splits a comma-separated list; blanks around elements, empty elements and repetitions go.
func SplitList(v string) []string {
	var out []string
	for e := range strings.SplitSeq(v, ",") {
		if e = strings.TrimSpace(e); e != "" && !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	return out
}

// millis turns a value in milliseconds into a Duration; what does not fit is the longest there is.
func millis(ms int64) time.Duration {
	const most = int64(math.MaxInt64 / time.Millisecond)
	switch {
	case ms > most:
		return math.MaxInt64
	case ms < -most:
		return math.MinInt64
	}
	return time.Duration(ms) * time.Millisecond
}
