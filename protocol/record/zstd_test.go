package record

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// compressZstd streams data, so that the frame declares the encoder's window instead of the content size.
func compressZstd(t *testing.T, window int, data ...[]byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := zstd.NewWriter(&b, zstd.WithWindowSize(window), zstd.WithEncoderLevel(zstd.SpeedBetterCompression), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range data {
		if _, err := w.Write(d); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// noise does not compress, but for its repetitions.
func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b)
	return b
}

// A frame may declare a window of up to 128 MiB. The decoder uses only as much memory as the matches need.
func TestZstdWindows(t *testing.T) {
	block := noise(10 << 20)
	for _, x := range []struct {
		name   string
		window int
		data   [][]byte
		step   int // of zstdWindows that is needed
		err    error
	}{
		{"small records of a high level", 128 << 20, [][]byte{[]byte("ten bytes."), []byte("ten bytes.")}, 0, nil},
		{"more than the first window, near matches", 32 << 20, [][]byte{block, block[9<<20:]}, 0, nil},
		{"matches of 10 MiB back", 64 << 20, [][]byte{block, block}, 1, nil},
		{"a window that no decoder takes", 256 << 20, [][]byte{[]byte("a"), []byte("b")}, 0, ErrTooLarge},
	} {
		t.Run(x.name, func(t *testing.T) {
			want := bytes.Join(x.data, nil)
			src := compressZstd(t, x.window, x.data...)
			if x.step > 0 && len(src) > len(want)*3/4 {
				t.Fatalf("%d bytes of %d: no match reaches back", len(src), len(want))
			}
			d, err := openDecoder(CodecZstd, src)
			var got []byte
			if err == nil {
				defer d.release()
				if got, err = io.ReadAll(d.stream); err != nil {
					err = decodeError(err)
				}
			}
			if !errors.Is(err, x.err) || (x.err == nil && !bytes.Equal(got, want)) {
				t.Fatalf("%d bytes of %d: %v", len(got), len(want), err)
			}
			if err == nil && d.zstd.step != x.step {
				t.Errorf("it took a window of 2^%d", zstdWindows[d.zstd.step])
			}
		})
	}
}

// A single-segment frame declares no window: its whole content is the window.
func TestZstdSingleSegment(t *testing.T) {
	data := noise(9 << 20)
	w, err := zstd.NewWriter(nil, zstd.WithSingleSegment(true))
	if err != nil {
		t.Fatal(err)
	}
	src := w.EncodeAll(data, nil)
	d, err := openDecoder(CodecZstd, src)
	if err != nil {
		t.Fatal(err)
	}
	defer d.release()
	if got, err := io.ReadAll(d.stream); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if d.zstd.step != 0 {
		t.Error("it took a large window")
	}
}
