package amqp

import (
	"encoding/xml"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// The table of methods is that of the protocol's own description, which amqp091-go ships.
func TestMethodsAreTheProtocols(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/rabbitmq/amqp091-go").Output()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(out)), "spec", "amqp0-9-1.stripped.extended.xml"))
	if err != nil {
		t.Fatal(err)
	}
	type xmlField struct {
		Name     string `xml:"name,attr"`
		Type     string `xml:"type,attr"`
		Domain   string `xml:"domain,attr"`
		Reserved bool   `xml:"reserved,attr"`
	}
	var spec struct {
		Constants []struct {
			Name  string `xml:"name,attr"`
			Value uint16 `xml:"value,attr"`
			Class string `xml:"class,attr"`
		} `xml:"constant"`
		Domains []xmlField `xml:"domain"`
		Classes []struct {
			Name    string     `xml:"name,attr"`
			Index   uint16     `xml:"index,attr"`
			Fields  []xmlField `xml:"field"`
			Methods []struct {
				Name    string     `xml:"name,attr"`
				Index   uint16     `xml:"index,attr"`
				Content bool       `xml:"content,attr"`
				Fields  []xmlField `xml:"field"`
			} `xml:"method"`
		} `xml:"class"`
	}
	if err := xml.Unmarshal(text, &spec); err != nil {
		t.Fatal(err)
	}
	domains := map[string]string{"": ""}
	for _, d := range spec.Domains {
		domains[d.Name] = d.Type
	}
	goTypes := map[string]string{
		"bit": "bool", "octet": "uint8", "short": "uint16", "long": "uint32", "longlong": "uint64", "shortstr": "string", "longstr": "[]uint8", "table": "fieldtable.Table",
	}
	plain := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "-", "")) }

	seen := 0
	for _, class := range spec.Classes {
		for _, m := range class.Methods {
			var want, got []string
			for _, f := range m.Fields {
				name := plain(f.Name)
				if f.Reserved {
					name = "_"
				}
				want = append(want, name+" "+goTypes[f.Type+domains[f.Domain]])
			}
			id := MethodID(class.Index)<<16 | MethodID(m.Index)
			row := byID[id]
			if row == nil {
				t.Errorf("%s.%s is missing", class.Name, m.Name)
				continue
			}
			seen++
			for f := range row.typ.Fields() {
				got = append(got, plain(f.Name)+" "+f.Type.String())
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%v has the fields %q, want %q", id, got, want)
			}
			if name := class.Name + "." + m.Name; id.String() != name || id.HasContent() != m.Content {
				t.Errorf("%s: got %v, content %v", name, id, id.HasContent())
			}
		}
		for i, f := range class.Fields {
			place := reflect.ValueOf(new(Properties).strings()).Index(i)
			if typ := domains[f.Domain]; f.Name != "reserved" && (typ == "shortstr") == place.IsNil() {
				t.Errorf("property %d, %s, is a %s", i, f.Name, typ)
			}
		}
	}
	if seen != len(methods) || seen != len(byID) {
		t.Errorf("the protocol has %d methods, the table %d", seen, len(methods))
	}
	for _, c := range spec.Constants {
		if c.Value < 200 || strings.HasPrefix(c.Name, "frame-") && c.Name != "frame-error" {
			continue
		}
		if got := ReplyName(c.Value); got != strings.ToUpper(strings.ReplaceAll(c.Name, "-", "_")) || ClosesChannel(c.Value) != (c.Class == "soft-error") {
			t.Errorf("%d is %s (%s), got %s, closes the channel: %v", c.Value, c.Name, c.Class, got, ClosesChannel(c.Value))
		}
	}
}

// Each method comes back as it was written, with every field set, and refuses to be read when its end is missing.
func TestEveryMethod(t *testing.T) {
	for _, row := range methods {
		m := reflect.New(row.typ)
		for i, f := range row.fields {
			if !f.reserved {
				m.Elem().Field(i).Set(reflect.ValueOf(sample(f.typ, i)))
			}
		}
		frame, size, err := ReadFrame(AppendMethod(nil, 7, m.Interface()), 1<<17)
		if err != nil || size != len(frame.Payload)+FrameOverhead || frame.Channel != 7 || frame.Kind != FrameMethod {
			t.Fatalf("%s: %+v, size %d, %v", row.name, frame, size, err)
		}
		got, err := ReadMethod(frame.Payload)
		if err != nil || !reflect.DeepEqual(got, m.Interface()) {
			t.Errorf("%s: got %+v, %v, want %+v", row.name, got, err, m.Interface())
		}
		for n := range frame.Payload {
			if _, err := ReadMethod(frame.Payload[:n]); err == nil {
				t.Errorf("%s: the first %d of %d bytes were accepted", row.name, n, len(frame.Payload))
			}
		}
	}
}

func sample(t reflect.Type, i int) any {
	switch t.Kind() {
	case reflect.Bool:
		return i%2 == 0
	case reflect.String:
		return fmt.Sprint("text ", i)
	case reflect.Slice:
		return []byte{byte(i), 0, 255}
	case reflect.Map:
		return Table{"field": int64(i)}
	}
	return reflect.ValueOf(200 + i).Convert(t).Interface()
}

func TestUnknownMethod(t *testing.T) {
	_, err := ReadMethod([]byte{0, 60, 0, 99})
	if codeOf(err) != CommandInvalid || err.Error() != "unknown method 60.99" {
		t.Errorf("got %v", err)
	}
}
