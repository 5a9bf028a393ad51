package schema_test

import (
	"fmt"
	"testing"
)

func TestMoveFromKarapace(t *testing.T) {
	t.Parallel()
	b := start(t, nil)
	writeForeignTopic(t, kafkaClient(t, b), readRecords(t, "testdata/karapace-topic.jsonl"))
	c := clientOf(t, b)
	// These are the schemas as their producers send them.
	const (
		row = `{"type":"record","name":"Row","aliases":["Z","A"],"fields":[{"name":"at","type":` +
			`{"type":"long","connect.version":1,"connect.name":"io.debezium.time.MicroTimestamp"}}]}`
		user  = `{"type":"object","properties":{"name":{"type":"string"},"age":{"type":"integer"}}}`
		cart  = `syntax = "proto3"; import "money.proto"; message Cart { Money total = 1; }`
		money = `[{"name":"money.proto","subject":"money","version":1}]`
	)
	check := func(state string) {
		c.expect("GET /balsa/status", "", `"state":"`+state+`","unreadable":0`)
		c.expect("GET /subjects", "", `["carts-value","money","rows-value","users-value"]`)
		c.expect("GET /subjects/rows-value/versions?deleted=true", "", "[1]")
		c.expect("GET /config/rows-value?defaultToGlobal=true", "", `"FULL"`)
		c.expect("GET /schemas/ids/5", "", "40403")
		c.expect("GET /schemas/ids/6", "", "retired")
		c.expect("GET /schemas/ids/7", "", "40403")
		for _, route := range []string{"", "/versions", "?normalize=true"} {
			c.expect("POST /subjects/rows-value"+route, submission(row), `"id":1,`)
			c.expect("POST /subjects/users-value"+route,
				fmt.Sprintf(`{"schemaType":"JSON","schema":%q}`, user), `"id":2,`)
		}
		c.expect("POST /subjects/carts-value",
			fmt.Sprintf(`{"schemaType":"PROTOBUF","schema":%q,"references":%s}`, cart, money), `"id":4,`)
	}
	check("foreign")
	c.expect("POST /balsa/adopt", "", "owned")
	check("owned")
	c.expect("POST /subjects/rows-value/versions", submission(`"string"`), "incompatible")
	c.expect("POST /subjects/new/versions", submission(`"float"`), `"id":8,`)
}
