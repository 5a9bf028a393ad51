package kafka

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// requestContext is what a handler knows about a request beside its body.
type requestContext struct {
	// ctx ends when the connection does; handlers add the request's own timeout.
	ctx       context.Context
	waitCtx   context.Context // for unbounded waits: like ctx, but it also ends when the broker stops
	header    protocol.Header
	clientID  string
	listener  string // the listener that the client connected to
	view      *listener.View
	identity  auth.Identity
	client    *gateway.Session
	space     gateway.Space // in which the request names things; see names.go
	forwarded bool          // sent by another broker
	// release returns the request's frame and memory budget before a long wait. The handler must not keep anything that
	// aliases the frame. It is nil if the request holds no memory.
	release func()
	// throttle is the throttle time that the handler has computed from a quota.
	throttle time.Duration
}

// apiHandler serves one API, from version min to version max. A connection's requests are handled one at a time, in
// order, except that a Produce request starts as soon as it is read.
type apiHandler struct {
	key, min, max int16
	// handle serves a request. If it returns nil and no error, no response is sent. An error is logged and closes the
	// connection, so errors for the client belong in the response. The handler may retain r, but not req, which can
	// alias the frame.
	handle handler
	// maxBytes limits the frame size, because a decoded array is many times larger than its encoding. 0 means
	// defaultMaxBytes.
	maxBytes int

	advertised int16 // see protocol.Range
}

type handler func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error)

// typed builds a handler from a function that fills in an API's empty response.
func typed[Req kmsg.Request, Resp kmsg.Response](fill func(*Server, *requestContext, Req, Resp)) handler {
	return func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
		resp := req.ResponseKind().(Resp)
		fill(s, r, req.(Req), resp)
		return resp, nil
	}
}

// refusable is like typed for an API whose requests the gateway can refuse as a whole. The function fill returns that
// refusal, and must then have left the request unchanged.
func refusable[Req kmsg.Request, Resp kmsg.Response](fill func(*Server, *requestContext, Req, Resp) error) handler {
	return func(s *Server, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
		resp := req.ResponseKind().(Resp)
		if refused := fill(s, r, req.(Req), resp); refused != nil {
			code, _ := s.changeError(refused)
			return errorResponse(req, code), nil
		}
		return resp, nil
	}
}

const (
	// defaultMaxBytes limits a request that carries no records.
	defaultMaxBytes = 512 << 10
	// decodedFactor multiplies the size of a request without records when it is charged to the memory budget. A few
	// encoded bytes can declare an array that takes this many times more memory when decoded.
	decodedFactor = 64
)

// handlers maps each served API key to its handler. init fills it from the lists here, in apis_*.go and in
// share_groups.go.
var handlers = map[int16]*apiHandler{}

var dataAPIs = []apiHandler{
	{key: protocol.Produce, maxBytes: math.MaxInt32},                                 // decoded by hand, see produce.go
	{key: protocol.Fetch, maxBytes: 8 << 20},                                         // decoded by hand, see fetch_request.go
	{key: protocol.ListOffsets, handle: typed(handleListOffsets), maxBytes: 4 << 20}, // tools name every partition
	{key: protocol.Metadata, handle: withOperations(typed(handleMetadata))},
	{key: protocol.ApiVersions, handle: handleAPIVersions},
	{key: protocol.SaslHandshake, handle: refuseLogin}, // login.go handles the SASL requests that arrive when expected
	{key: protocol.SaslAuthenticate, handle: refuseLogin},
	{key: protocol.DeleteRecords, handle: typed(handleDeleteRecords)},
	{key: protocol.InitProducerID, handle: typed(handleInitProducerID)},
	{key: protocol.OffsetForLeaderEpoch, handle: typed(handleOffsetForLeaderEpoch)},
	{key: protocol.WriteTxnMarkers, handle: refusable(handleWriteTxnMarkers)},
	{key: protocol.DescribeProducers, handle: typed(handleDescribeProducers)},
	{key: protocol.DescribeTopicPartitions, handle: withOperations(typed(handleDescribeTopicPartitions))},
}

// txnAPIs are the APIs of the transaction coordinator.
var txnAPIs = []apiHandler{
	{key: protocol.AddPartitionsToTxn, handle: typed(handleAddPartitionsToTxn)},
	{key: protocol.AddOffsetsToTxn, handle: typed(handleAddOffsetsToTxn)},
	{key: protocol.EndTxn, handle: typed(handleEndTxn)},
	{key: protocol.DescribeTransactions, handle: typed(handleDescribeTransactions)},
	{key: protocol.ListTransactions, handle: typed(handleListTransactions)},
}

func init() {
	for _, list := range [][]apiHandler{dataAPIs, adminAPIs, groupAPIs, shareAPIs, txnAPIs} {
		for _, h := range list {
			v, ok := protocol.Versions[h.key]
			if !ok {
				panic(fmt.Sprintf("kafka: api %d has no versions", h.key))
			}
			if _, twice := handlers[h.key]; twice {
				panic(fmt.Sprintf("kafka: api %d registered twice", h.key))
			}
			if _, ok := accessOf[h.key]; !ok {
				panic(fmt.Sprintf("kafka: api %d has no row in the table of permissions", h.key))
			}
			h.min, h.max, h.advertised = v.Min, v.Max, v.Advertised
			if h.maxBytes == 0 {
				h.maxBytes = defaultMaxBytes
			}
			handlers[h.key] = &h
		}
	}
}
