package browser

import (
	"bytes"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var readme = flag.String("readme", "", "the file for the picture of the README")

// TestPictureOfTheReadme takes a picture of the overview after some minutes of traffic.
func TestPictureOfTheReadme(t *testing.T) {
	if *readme == "" {
		t.Skip("make console-picture runs this")
	}
	const steps = 31 // of ten seconds: the width of a young curve
	c := start(t, false, nil)
	c.run("balsa topic create orders --partitions 12; balsa topic create payments --partitions 6; balsa queue declare shipping")
	c.background("balsa consume orders --group billing --follow")
	b := newTab(t, c.console(1), look{"readme", 1280, 700, "light"})
	c.background("balsa get shipping --follow --ack")
	c.background(`balsa publish --queue shipping < <(while seq $((40 + RANDOM % 30)); do sleep 1; done)`)
	producer, began := c.client(kgo.ProducerBatchCompression(kgo.NoCompression())), time.Now()
	for tick := time.Tick(time.Second); time.Since(began) < steps*10*time.Second; <-tick {
		s := time.Since(began).Seconds()
		for i := range int(900 + 300*math.Sin(s/33) + 120*math.Sin(s/9)) {
			producer.Produce(t.Context(), &kgo.Record{Topic: "orders", Key: fmt.Append(nil, i), Value: make([]byte, 700)}, nil)
		}
		for range int(60 + 50*math.Cos(s/21)) {
			producer.Produce(t.Context(), &kgo.Record{Topic: "payments", Value: make([]byte, 6000)}, nil)
		}
	}
	b.open("/")
	b.shows("h1", "^All is well")
	if eval[bool](b, `() => [...document.querySelectorAll(".scroll")].some(e => e.scrollWidth > e.clientWidth)`) {
		t.Error("the picture cuts off a table: widen its window")
	}
	shot := b.get(chromedp.CaptureScreenshot())
	picture, err := png.Decode(bytes.NewReader(shot))
	testkit.Must(t, err)
	var small bytes.Buffer
	testkit.Must(t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, withFewColours(picture)))
	testkit.Must(t, os.WriteFile(*readme, small.Bytes(), 0o644))
}

// withFewColours keeps the most frequent colours of a picture that are not alike. Its file is then a third as large.
func withFewColours(picture image.Image) image.Image {
	counts := map[color.RGBA]int{}
	box := picture.Bounds()
	for i := range box.Dx() * box.Dy() {
		counts[color.RGBAModel.Convert(picture.At(i%box.Dx(), i/box.Dx())).(color.RGBA)]++
	}
	var palette color.Palette
	taken := map[[3]uint8]bool{}
	for _, c := range slices.SortedFunc(maps.Keys(counts), func(a, b color.RGBA) int { return counts[b] - counts[a] }) {
		if cell := [3]uint8{c.R / 32, c.G / 32, c.B / 32}; len(palette) < 96 && (counts[c] > 1000 || !taken[cell]) {
			palette, taken[cell] = append(palette, c), true
		}
	}
	out := image.NewPaletted(box, palette)
	draw.Draw(out, box, picture, box.Min, draw.Src)
	return out
}
