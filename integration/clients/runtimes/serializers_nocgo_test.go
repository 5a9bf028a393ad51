//go:build !cgo

package runtimes

import "testing"

func goSerializer(t *testing.T) serializer {
	t.Skip("confluent-kafka-go needs cgo and a C compiler")
	return serializer{}
}
