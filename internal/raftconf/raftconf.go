// Package raftconf safely decodes a Raft configuration read from disk or from the network. hashicorp/raft panics on
// malformed bytes, which would take down the whole broker because of one group (safety rule 7).
package raftconf

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// handle is shared, because preparing one costs many times more than decoding a configuration.
var handle codec.MsgpackHandle

// Decode is like raft.DecodeConfiguration but returns an error for malformed input. It first decodes from the byte
// slice, because Raft's stream decoder allocates memory for a claimed length before checking that the bytes exist.
func Decode(b []byte) (c raft.Configuration, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("a configuration of %d bytes that cannot be read: %v", len(b), r)
		}
	}()
	if err := codec.NewDecoderBytes(b, &handle).Decode(&c); err != nil {
		return c, fmt.Errorf("a configuration of %d bytes that cannot be read: %w", len(b), err)
	}
	var canonical []byte
	if codec.NewEncoderBytes(&canonical, &handle).Encode(c) == nil && bytes.Equal(canonical, b) {
		return c, nil // Raft wrote these bytes, so it can read them
	}
	return raft.DecodeConfiguration(b), nil
}
