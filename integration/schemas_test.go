//go:build integration && linux

package integration

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// costlySchema is a valid schema, with a record, that needs far more memory or time than its size suggests.
type costlySchema struct {
	Type    string `json:"schemaType"`
	Text    string `json:"schema"`
	payload string
}

func costlySchemas() map[string]costlySchema {
	numbered := func(n int, pattern string) string {
		var b strings.Builder
		for i := range n {
			b.WriteString(strings.NewReplacer("$1", fmt.Sprint(20_000+i), "$2", fmt.Sprint(20_001+i)).Replace(pattern))
		}
		return b.String()
	}
	manyNulls := string(binary.AppendVarint(nil, 1<<40)) + "\x00"
	doubling := numbered(40, `"$1":{"allOf":[{"$ref":"#/definitions/$2"},{"$ref":"#/definitions/$2"}]},`)
	return map[string]costlySchema{
		"nulls": {"AVRO", `{"type":"array","items":{"type":"array","items":"null"}}`, "\x02" + manyNulls + "\x00"},
		"fields": {"AVRO", `{"type":"array","items":{"type":"record","name":"R","fields":[` +
			numbered(30_000, `{"name":"f$1","type":"null"},`) + `{"name":"f","type":"null"}]}}`, manyNulls},
		"messages": {
			"PROTOBUF", `syntax = "proto3"; message M { repeated M m = 1; ` + numbered(30_000, "M f$1=$1;") + "}",
			"\x00" + strings.Repeat("\x0a\x00", 400_000),
		},
		"maps":       {"PROTOBUF", `syntax = "proto3"; message M {` + numbered(7000, "map<bool,M>f$1=$1;") + "}", "\x00"},
		"doubling":   {"JSON", `{"$ref":"#/definitions/20000","definitions":{` + doubling + `"20040":{}}}`, "1"},
		"properties": {"JSON", `{"properties":{` + numbered(80_000, `"$1":{},`) + `"p":{}}}`, strings.Repeat("[", 900_000)},
	}
}

// A broker with a full registry parses, compares, lists and decodes its most expensive inputs, all at once. It has the
// runtime limit that it would choose in a container of 1 GiB.
//
// The test is not parallel. A registration needs a second of CPU time, which the broker may not get within the request's
// time limit while the clusters of other tests are under load.
func TestCostlySchemasFitIntoOneGiB(t *testing.T) {
	c := harness.StartForTest(t, harness.Options{Nodes: 1, Env: []string{"GOMEMLIMIT=768MiB"}})
	n, ctx := c.Nodes[0], deadline(t, 8*time.Minute)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr), kgo.RequestTimeoutOverhead(time.Minute))
	testkit.Must(t, err)
	defer kafka.Close()
	web, schemas := api.Client{Root: "http://" + n.HTTPAddr}, costlySchemas()
	validated := map[string]*string{"confluent.value.schema.validation": new("true")}
	for name, s := range schemas {
		var ref frame.Ref
		_, err := web.Do(ctx, http.MethodPost, "/registry/subjects/"+name+"-value/versions", s, &ref)
		testkit.Must(t, err)
		testkit.Must(t, c.CreateTopic(ctx, name, 1, 1, validated))
		testkit.Must(t, kafka.ProduceSync(ctx, &kgo.Record{Topic: name, Value: append(ref.Append(nil), s.payload...)}).FirstErr())
	}
	fillRegistry(ctx, t, web)

	testkit.Must(t, c.CreateTopic(ctx, "neighbour", 1, 1, nil))
	load, err := c.StartLoad("neighbour", 1, harness.LoadOptions{Producers: 1, Readers: 1, Pace: 10 * time.Millisecond})
	testkit.Must(t, err)
	var requests sync.WaitGroup
	send := func(method, path string, body any) {
		requests.Go(func() {
			if _, err := web.Do(ctx, method, path, body, nil); err != nil && !api.HasStatus(err, http.StatusServiceUnavailable) {
				t.Errorf("%s: %.300v", path, err)
			}
		})
	}
	for range 3 {
		for name, s := range schemas {
			send(http.MethodPost, "/registry/compatibility/subjects/"+name+"-value/versions?normalize=true", s)
			send(http.MethodGet, "/registry/subjects/"+name+"-value/versions/1?format=serialized", nil)
			send(http.MethodGet, "/v1/console/messages?topic="+name, nil)
		}
		requests.Go(func() { download(ctx, t, web) })
		requests.Go(func() { download(ctx, t, api.Tunnel(kafka.Request).Client()) })
	}
	testkit.Must(t, load.WaitAcks(ctx))
	testkit.Must(t, web.Get(ctx, "/registry/schemas/ids/1", nil))
	requests.Wait()
	peak := statusMiB(t, n, "VmHWM")
	t.Logf("at most %d MiB were resident; the neighbour's longest pause was %v", peak, load.Gap(0))
	if peak >= 1024 {
		t.Error("the broker has exceeded 1 GiB")
	}
	_, err = load.Finish(ctx)
	testkit.Must(t, err)
}

func fillRegistry(ctx context.Context, t *testing.T, web api.Client) {
	filler := costlySchema{Type: "JSON", Text: `{"title":"` + strings.Repeat("x", 1_000_000) + `"}`}
	for i := range 300 {
		_, err := web.Do(ctx, http.MethodPost, fmt.Sprintf("/registry/subjects/filler-%d/versions", i), filler, nil)
		if err != nil && strings.Contains(err.Error(), "limit of 256 MiB") {
			return
		}
		testkit.Must(t, err)
	}
	t.Fatal("the registry has no size limit")
}

// download asks for all schemas. The Kafka port refuses so large a response.
func download(ctx context.Context, t *testing.T, client api.Client) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, client.Root+"/registry/schemas", nil)
	response, err := (&http.Client{Transport: client.Transport}).Do(request)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
	}
	if err != nil {
		t.Error(err)
	}
}
