package admin

import (
	"bufio"
	"compress/gzip"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file holds the series of /metrics/kafka, and writes them in Prometheus's text format. The registry of
// Prometheus's library would need fifteen times as much memory.

const (
	maxKafkaLabels = 3
	// seriesPiece is how much of a scrape is written at a time.
	seriesPiece = 64 << 10
)

// kafkaFamily describes a gauge.
type kafkaFamily struct {
	name, help string
	labels     []string
	order      []int // the indexes of the labels, sorted by their names
}

func kafkaDesc(name, help string, labels ...string) *kafkaFamily {
	f := &kafkaFamily{name: "kafka_" + name, help: help, labels: labels}
	for _, label := range slices.Sorted(slices.Values(labels)) {
		f.order = append(f.order, slices.Index(labels, label))
	}
	return f
}

type kafkaSample struct {
	labels [maxKafkaLabels]string // in the order of kafkaFamily.order
	value  int64
}

// kafkaSeries holds the series of one scrape. The format requires those of one family to be adjacent.
type kafkaSeries struct {
	families map[*kafkaFamily][]kafkaSample
	count    int // including those beyond maxKafkaSeries, which are not kept
	// rename, if set, translates the value of a label.
	rename func(label, value string) (string, bool)
}

// gauge adds a series.
func (s *kafkaSeries) gauge(f *kafkaFamily, value int64, labels ...string) {
	s.count++
	if s.count > maxKafkaSeries {
		return
	}

	sample := kafkaSample{value: value}
	for i, from := range f.order {
		text := labels[from]
		if s.rename != nil {
			text, _ = s.rename(f.labels[from], text) // The collector has skipped the names without a translation.
		}
		if !utf8.ValidString(text) { // A group ID may be any bytes, but a label must be UTF-8.
			text = strconv.Quote(text)
		}
		sample.labels[i] = text
	}
	if s.families == nil {
		s.families = map[*kafkaFamily][]kafkaSample{}
	}
	s.families[f] = append(s.families[f], sample)
}

// respond writes all series, compressed if the client accepts that.
func (s *kafkaSeries) respond(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	var to io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		compressed := gzip.NewWriter(w)
		defer func() { _ = compressed.Close() }()
		to = compressed
	}

	// A write fails only if the client has disconnected.
	out := bufio.NewWriterSize(to, seriesPiece)
	byName := func(a, b *kafkaFamily) int { return strings.Compare(a.name, b.name) }
	for _, f := range slices.SortedFunc(maps.Keys(s.families), byName) {
		samples := s.families[f]
		slices.SortFunc(samples, func(a, b kafkaSample) int { return slices.Compare(a.labels[:], b.labels[:]) })
		_, _ = out.WriteString("# HELP " + f.name + " " + f.help + "\n# TYPE " + f.name + " gauge\n")
		for i := range samples {
			if _, err := out.Write(f.appendSample(out.AvailableBuffer(), &samples[i])); err != nil {
				return
			}
		}
	}
	_ = out.Flush()
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func (f *kafkaFamily) appendSample(b []byte, sample *kafkaSample) []byte {
	b = append(b, f.name...)
	separator := byte('{')
	for i, from := range f.order {
		b = append(append(b, separator), f.labels[from]...)
		b = append(append(b, `="`...), labelEscaper.Replace(sample.labels[i])...)
		b = append(b, '"')
		separator = ','
	}
	if len(f.order) > 0 {
		b = append(b, '}')
	}
	b = strconv.AppendInt(append(b, ' '), sample.value, 10)
	return append(b, '\n')
}
