package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file sends the responses that list stored state in pieces. Their strings share the memory of that state, so an
// encoding in one buffer would be a second copy of it.

// listPiece is how much of a list is buffered before it is sent.
const listPiece = 256 << 10

// splitter passes the encoding of a value to emit, in pieces. The function encode returns that encoding for the present
// content of the value. The results of encode and the arguments of emit are valid until the next call of encode.
type splitter func(encode func() []byte, emit func([]byte))

// splitterOf returns the splitter of a response that can be as large as the stored state, and otherwise nil.
func splitterOf(resp kmsg.Response) splitter {
	flexible := resp.IsFlexible()
	switch r := resp.(type) {
	case *kmsg.ListGroupsResponse:
		return byElement(flexible, &r.Groups, nil)
	case *kmsg.ListTransactionsResponse:
		return byElement(flexible, &r.TransactionStates, nil)
	case *kmsg.ListConfigResourcesResponse:
		return byElement(flexible, &r.ConfigResources, nil)
	case *kmsg.DescribeClientQuotasResponse:
		return byElement(flexible, &r.Entries, nil)
	case *kmsg.DescribeUserSCRAMCredentialsResponse:
		return byElement(flexible, &r.Results, nil)
	case *kmsg.DescribeACLsResponse:
		return byElement(flexible, &r.Resources, func(e *kmsg.DescribeACLsResponseResource) splitter {
			return byElement(flexible, &e.ACLs, nil)
		})
	case *kmsg.DeleteACLsResponse:
		return byElement(flexible, &r.Results, func(e *kmsg.DeleteACLsResponseResult) splitter {
			return byElement(flexible, &e.MatchingACLs, nil)
		})
	}
	return nil
}

// byElement returns a splitter for a value with a list, which it encodes with one element at a time. The function inner
// may be nil, or return a splitter for an element.
func byElement[T any](flexible bool, list *[]T, inner func(*T) splitter) splitter {
	return func(encode func() []byte, emit func([]byte)) {
		all := *list
		if len(all) == 0 {
			emit(encode())
			return
		}
		defer func() { *list = all }()

		// The encodings with no element and with one first differ in the last byte of the list's length.
		*list = []T{}
		empty := string(encode())
		*list = make([]T, 1)
		start := 0 // of the elements
		for one := encode(); one[start] == empty[start]; {
			start++
		}
		start++
		tail := empty[start:]

		if flexible {
			emit(binary.AppendUvarint([]byte(empty[:start-1]), uint64(len(all))+1))
		} else {
			emit(binary.BigEndian.AppendUint32([]byte(empty[:start-4]), uint32(len(all))))
		}
		element := func() []byte {
			b := encode()
			return b[start : len(b)-len(tail)]
		}
		for i := range all {
			*list = all[i : i+1]
			if inner == nil {
				emit(element())
			} else {
				inner(&all[i])(element, emit)
			}
		}
		emit([]byte(tail))
	}
}

// appendList is append for a response with a splitter. It leaves the last piece in k.out.
func (k *conn) appendList(r *request, resp kmsg.Response, split splitter) {
	var buf []byte
	encode := func() []byte {
		buf = resp.AppendTo(buf[:0])
		return buf
	}

	// The frame begins with its length, which takes a pass of its own.
	size := 0
	split(encode, func(b []byte) { size += len(b) })
	k.end(k.begin(r, resp.IsFlexible()), size)

	split(encode, func(b []byte) {
		k.out = append(k.out, b...)
		if len(k.out) >= listPiece {
			k.flush()
		}
	})
}
