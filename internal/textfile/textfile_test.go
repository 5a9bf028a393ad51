package textfile

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

const sample = "k1:Zoë\nk2:café, 12 €\n"

func saved(t *testing.T, e interface{ String(string) (string, error) }) string {
	t.Helper()
	s, err := e.String(sample)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestReader(t *testing.T) {
	cp1252 := saved(t, charmap.Windows1252.NewEncoder())
	for _, c := range []struct{ what, in, encoding, want string }{
		{"UTF-8", sample, "", sample},
		{"a byte-order mark", "\xEF\xBB\xBF" + sample, "", sample},
		{"a byte-order mark, named", "\xEF\xBB\xBF" + sample, "utf-8", sample},
		{"UTF-16 as Windows writes it", saved(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder()), "", sample},
		{"UTF-16, big end first", saved(t, unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder()), "", sample},
		{"UTF-16 without a mark", "k\x001\x00:\x00v\x00a\x00l\x00u\x00e\x00\n\x00", "", "k1:value\n"},
		{"a code page that is named", cp1252, "windows-1252", sample},
		{"a code page as bytes", cp1252, Binary, cp1252},
		{"bytes that are no text", "\xFF\x01:\xE9\n", "", "\xFF\x01:\xE9\n"},
		{"bytes that begin like UTF-16", "\xFF\xFE\x02\x00\x07\x00\n", "", "\xFF\xFE\x02\x00\x07\x00\n"},
		{"nothing", "", "", ""},
		{"half a mark", "\xEF\xBB", Binary, "\xEF\xBB"},
	} {
		for _, in := range []io.Reader{strings.NewReader(c.in), iotest.DataErrReader(strings.NewReader(c.in))} {
			r, err := NewReader(in, c.encoding)
			if err != nil {
				t.Errorf("%s: %v", c.what, err)
				continue
			}
			if b, err := io.ReadAll(r); err != nil || string(b) != c.want {
				t.Errorf("%s: %q, %v; want %q", c.what, b, err, c.want)
			}
		}
	}
	var bad *NotUTF8
	if _, err := NewReader(strings.NewReader("ok\n"+cp1252), ""); !errors.As(err, &bad) || bad.Line != 2 || bad.Byte != 0xEB || bad.Before != "k1:Zo" {
		t.Errorf("a code page that nobody named: %v", err)
	}
	if _, err := NewReader(strings.NewReader(sample), "klingon"); err == nil {
		t.Error("an unknown encoding is taken")
	}
	if r, err := NewReader(strings.NewReader(cp1252), "utf-8"); err != nil {
		t.Error(err)
	} else if b, err := io.ReadAll(r); err == nil {
		t.Errorf("not UTF-8, though it was called so: %q", b)
	}
}

// Reading one byte at a time splits byte order marks and characters.
func TestReaderOfSmallPieces(t *testing.T) {
	for _, in := range []string{sample, "\xEF\xBB\xBF" + sample, saved(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder())} {
		r, err := NewReader(iotest.OneByteReader(strings.NewReader(in)), "")
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(r); err != nil || string(b) != sample {
			t.Errorf("%q, %v", b, err)
		}
	}
}

func TestDocument(t *testing.T) {
	for _, in := range []string{sample, "\xEF\xBB\xBF" + sample, saved(t, unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder())} {
		if b, err := Document([]byte(in)); err != nil || string(b) != sample {
			t.Errorf("%q: %q, %v", in, b, err)
		}
	}
	for _, in := range []string{"caf\xE9", "a\x00b"} {
		if b, err := Document([]byte(in)); err == nil {
			t.Errorf("%q is read as %q", in, b)
		}
	}
}
