package schema_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
)

const versionsPerSubject = 10

// benchText returns an Avro record of ten fields and about 450 bytes.
func benchText(i int) string {
	var fields []string
	for f := range 10 {
		fields = append(fields, fmt.Sprintf(`{"name":"field_%d","type":"string"}`, f))
	}
	return fmt.Sprintf(`{"type":"record","name":"Event","namespace":"com.example","doc":"%06d","fields":[%s]}`,
		i, strings.Join(fields, ","))
}

// BenchmarkRegistry measures how long the first request waits for the topic to load, and then lookups over HTTP and in
// the handler alone. Each version has its own batch, as if it had been registered.
func BenchmarkRegistry(b *testing.B) {
	for _, versions := range []int{100, 100_000} {
		broker := start(b, nil)
		records := make([]*kgo.Record, versions)
		for i := range records {
			version := fmt.Sprintf(`"subject":"t%d-value","version":%d`, i/versionsPerSubject, 1+i%versionsPerSubject)
			records[i] = kgo.KeyStringRecord(`{"keytype":"SCHEMA",`+version+`,"magic":1}`,
				fmt.Sprintf(`{%s,"id":%d,"schema":%q,"deleted":false}`, version, i+1, benchText(i)))
		}
		producer := kafkaClient(b, broker, kgo.ProducerBatchMaxBytes(1024), kgo.ProducerBatchCompression(kgo.NoCompression()))
		writeForeignTopic(b, producer, records)
		c, began := clientOf(b, broker), time.Now()
		c.expect(fmt.Sprint("GET /schemas/ids/", versions), "", "Event")
		ready := time.Since(began)

		inHandler := c
		inHandler.transport = handlerTransport{broker.Services().Schemas}
		inHandler.root = "http://localhost" + api.RegistryPath
		for _, way := range []struct {
			name string
			client
		}{{"http", c}, {"handler", inHandler}} {
			run := func(name string, lookUp func(i int)) {
				b.Run(fmt.Sprintf("versions=%d/%s/%s", versions, way.name, name), func(b *testing.B) {
					way.t = b
					for i := 0; b.Loop(); i = (i + 7919) % versions {
						lookUp(i)
					}
					b.ReportMetric(ready.Seconds(), "s-until-ready")
				})
			}
			run("id", func(i int) { way.expect(fmt.Sprint("GET /schemas/ids/", i+1), "", "Event") })
			run("latest", func(i int) {
				way.expect(fmt.Sprintf("GET /subjects/t%d-value/versions/latest", i/versionsPerSubject), "", "Event")
			})
			run("text", func(i int) {
				way.expect(fmt.Sprintf("POST /subjects/t%d-value", i/versionsPerSubject), submission(benchText(i)), "Event")
			})
		}
		broker.Stop()
	}
}

type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}
