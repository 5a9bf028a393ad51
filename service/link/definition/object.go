package definition

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// parser collects the result of Parse, and its first error.
type parser struct {
	options Options
	result  *Definition
	err     error
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

// object reads the keys of a JSON object. A method returns a zero value for a key that is absent, null or invalid.
type object struct {
	*parser
	values map[string]any
	read   map[string]bool
}

func (p *parser) object(value any) object {
	values, isObject := value.(map[string]any)
	if list, isList := value.([]any); !isObject && (!isList || len(list) > 0) { // Erlang writes an empty map as [].
		p.fail("a JSON object is expected")
	}
	return object{p, values, map[string]bool{}}
}

// get returns the value of the first key that has one. The further keys are the older names of the first.
func (o object) get(keys ...string) (key string, value any) {
	for _, name := range slices.Backward(keys) {
		o.read[name] = true
		if o.values[name] != nil {
			key, value = name, o.values[name]
		}
	}
	return key, value
}

// end refuses the keys that were not read.
func (o object) end() {
	for _, key := range slices.Sorted(maps.Keys(o.values)) {
		if !o.read[key] && o.values[key] != nil {
			o.fail("the key %.100q is unknown, or does not apply to this protocol", key)
		}
	}
}

// optionalText returns nil for an absent key, which can mean something else than an empty text.
func (o object) optionalText(key string) *string {
	_, value := o.get(key)
	if value == nil {
		return nil
	}
	text, isText := value.(string)
	if !isText || len(text) > meta.MaxQueueName {
		o.fail("%s must be a text of up to %d bytes", key, meta.MaxQueueName)
	}
	return &text
}

func (o object) text(key string) string {
	if text := o.optionalText(key); text != nil {
		return *text
	}
	return ""
}

func (o object) choice(key string, choices ...string) string {
	text := o.text(key)
	if text != "" && !slices.Contains(choices, text) {
		o.fail("%s must be one of %s", key, strings.Join(choices, ", "))
	}
	return text
}

func (o object) flag(keys ...string) bool {
	key, value := o.get(keys...)
	set, isFlag := value.(bool)
	if value != nil && !isFlag {
		o.fail("%s must be true or false", key)
	}
	return set
}

// number returns a whole number from 0 to highest, which may be written as 10, 10.0 or "10".
func (o object) number(highest int64, keys ...string) int64 {
	key, value := o.get(keys...)
	if value == nil {
		return 0
	}
	n, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	if err != nil || n != math.Trunc(n) || n < 0 || n > float64(highest) {
		o.fail("%s must be a whole number from 0 to %d", key, highest)
		return 0
	}
	return int64(n)
}

// table returns a JSON object as an AMQP table.
func (o object) table(keys ...string) wire.Table {
	key, value := o.get(keys...)
	if list, isList := value.([]any); value == nil || (isList && len(list) == 0) {
		return nil
	}
	t, isTable := fieldOf(value).(wire.Table)
	if !isTable || wire.CheckTable(t) != nil {
		o.fail("%s must be a JSON object that fits an AMQP table", key)
		return nil
	}
	return t
}

// fieldOf converts decoded JSON to the value of a field. It leaves its argument unchanged.
func fieldOf(value any) any {
	switch value := value.(type) {
	case json.Number:
		if n, err := value.Int64(); err == nil {
			return n
		}
		n, _ := value.Float64() // out of range, it is infinite
		return n
	case []any:
		list := make([]any, len(value))
		for i, element := range value {
			list[i] = fieldOf(element)
		}
		return list
	case map[string]any:
		t := wire.Table{}
		for name, field := range value {
			t[name] = fieldOf(field)
		}
		return t
	}
	return value
}

// reconnectDelay reads the keys that shovels and upstreams share, and returns the only one that has an effect. A link
// always waits for confirms, and always reconnects.
func (o object) reconnectDelay() time.Duration {
	const day = 24 * 60 * 60
	o.choice("ack-mode", "on-confirm", "on-publish", "no-ack")
	return time.Duration(max(o.number(day, "reconnect-delay"), 1)) * time.Second
}

// uris reads a required URI or list of URIs, and hides their passwords in the object.
func (o object) uris(key string, local bool) (list []*URI) {
	o.get(key)
	allTexts := replaceEach(o.values, key, func(text string) string {
		u, err := parseURI(text, local)
		if err != nil {
			o.fail("%s: %v", key, err)
			return ""
		}
		if rename := o.options.RenameVHost; rename != nil && u.Local && rename(u.VHost) != u.VHost {
			u = LocalURI(rename(u.VHost))
		}
		o.takePassword(u)
		list = append(list, u)
		return u.Text
	})
	if !allTexts || len(list) > maxURIs {
		o.fail("%s must be a URI such as amqp://USER:PASSWORD@HOST/VHOST, or a list of up to %d", key, maxURIs)
	}
	o.result.URIs = append(o.result.URIs, list...)
	return list
}

// takePassword records the password of a URI, or fills in one that is hidden.
func (p *parser) takePassword(u *URI) {
	if u.Local || u.Password == "" {
		return
	}
	if u.Password == Hidden {
		known, isKnown := p.options.Passwords[u.Login()]
		if !isKnown {
			p.result.Missing = append(p.result.Missing, u.Login())
			return
		}
		u.Password = known
	}

	if other, has := p.result.Passwords[u.Login()]; has && other != u.Password {
		p.fail("the URIs have two different passwords for %s", u.Login())
	}
	p.result.Passwords[u.Login()] = u.Password
}
