// Package formattest has the checks that the tests of all schema languages share.
package formattest

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// Verdicts compares CanRead with the recorded verdicts of Confluent's registry. Each element of different holds the
// indexes of a writer and a reader, in that order, whose verdict must be the opposite. The test must run in a
// directory directly below service/schema/format.
func Verdicts(t *testing.T, typ format.Type, parse func(format.Source) (format.Schema, error), different ...[2]int) {
	t.Helper()
	type line struct {
		Type             format.Type
		Schema, Backward string
	}
	lines := readLines[line](t, "../testdata", "verdicts.jsonl")
	lines = slices.DeleteFunc(lines, func(l line) bool { return l.Type != typ })
	if len(lines) == 0 {
		t.Fatalf("no verdicts of type %s", typ)
	}
	schemas := make([]format.Schema, len(lines))
	for i, l := range lines {
		var err error
		if schemas[i], err = parse(format.Source{Text: l.Schema}); err != nil {
			t.Fatalf("%s: %v", l.Schema, err)
		}
	}
	for w, writer := range lines {
		for r, reader := range lines {
			want := (writer.Backward[r] == 'y') != slices.Contains(different, [2]int{w, r})
			if reasons := schemas[r].CanRead(schemas[w], format.Strict); (len(reasons) == 0) != want {
				t.Errorf("writer %d %s\nreader %d %s\nwant compatible = %t, got the reasons %q",
					w, writer.Schema, r, reader.Schema, want, reasons)
			}
		}
	}
}

// Texts checks that each recorded registration without references gives the text that Confluent's registry stored.
// The test must run in a directory directly below service/schema/format.
func Texts(t *testing.T, typ format.Type, parse func(format.Source) (format.Schema, error)) {
	t.Helper()
	type line struct {
		Path string
		Body struct {
			Schema     string
			References []any
		}
		Response any
	}
	checked := 0
	for _, l := range readLines[line](t, "../../testdata", "requests.jsonl") {
		response, _ := l.Response.(map[string]any)
		if l.Body.Schema == "" || l.Body.References != nil || response["schemaType"] != string(typ) {
			continue
		}
		s, err := parse(format.Source{Text: l.Body.Schema})
		if err != nil {
			t.Fatalf("%s: %v", l.Body.Schema, err)
		}
		got := s.Text()
		if strings.Contains(l.Path, "normalize=true") {
			got = s.Normalized()
		}
		if got != response["schema"] {
			t.Errorf("%s: got %s, want %s", l.Path, got, response["schema"])
		}
		checked++
	}
	if checked == 0 {
		t.Fatalf("no registrations of type %s", typ)
	}
}

func readLines[T any](t *testing.T, dir, name string) (lines []T) {
	t.Helper()
	data, err := fs.ReadFile(os.DirFS(dir), name)
	if err != nil {
		t.Fatal(err)
	}
	for text := range bytes.Lines(data) {
		var line T
		if err := json.Unmarshal(text, &line); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, line)
	}
	return lines
}

// Bounded fails the test if f allocates more than 100 MiB, including garbage. It returns the bytes that remain in
// use. No other test may run in parallel.
func Bounded(t *testing.T, f func()) (retainedBytes int) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	f()
	runtime.GC()
	runtime.ReadMemStats(&after)
	runtime.KeepAlive(f)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 100<<20 {
		t.Errorf("allocated %d MiB", allocated>>20)
	}
	return int(after.HeapAlloc) - int(before.HeapAlloc)
}
