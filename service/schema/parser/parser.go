// Package parser parses schemas of any language, and collects their references.
package parser

import (
	"fmt"
	"runtime"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/avro"
	"github.com/balsa-broker/balsa/service/schema/format/jsonschema"
	"github.com/balsa-broker/balsa/service/schema/format/protobuf"
)

// LargeBytes is the size above which a source needs so much memory that a process parses only one at a time.
const LargeBytes = 64 << 10

// Semaphores for the parses of this process.
var (
	small = make(chan struct{}, min(runtime.GOMAXPROCS(0), 4))
	large = make(chan struct{}, 1)
)

var languages = map[format.Type]func(format.Source) (format.Schema, error){
	format.Avro: avro.Parse, format.Protobuf: protobuf.Parse, format.JSON: jsonschema.Parse,
}

// Parse parses a schema. It waits while too many other parses are running.
func Parse(t format.Type, src format.Source) (_ format.Schema, err error) {
	parse := languages[t]
	if parse == nil {
		return nil, fmt.Errorf("the schema type %.40q is none of AVRO, PROTOBUF and JSON", t)
	}
	slots := small
	switch size := Size(src); {
	case size > format.MaxSourceBytes:
		return nil, errTooLarge
	case size > LargeBytes:
		slots = large
	}
	slots <- struct{}{}
	defer func() {
		<-slots
		if p := recover(); p != nil { // A bug in a library must not let a schema end the broker.
			err = fmt.Errorf("the parser failed: %.200v", p)
		}
	}()
	return parse(src)
}

// Size returns the number of bytes in a schema and its imports.
func Size(src format.Source) int {
	size := len(src.Text)
	for _, i := range src.Imports {
		size += len(i.Text)
	}
	return size
}
