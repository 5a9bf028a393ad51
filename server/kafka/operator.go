package kafka

// The HTTP API tunneled through DescribeCluster
//
// Operations that Kafka has no API for (draining a broker, rebuilding a replica, reading the broker's log) are routes
// of the HTTP API. A client that can reach only the Kafka port sends an HTTP/1.1 request in the tagged field
// api.TunnelTag, and gets the response in the same field. A new route needs no code here.
//
// The request's host is the id of the broker that should serve it, or "any" for the connected broker. A request for
// another broker is forwarded with the client's identity. The serving broker authorizes it, because listings depend on
// the client's permissions. A broker's own requests name no client and have all permissions.

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	// clientTag is the tagged field with the identity of a forwarded request's client. It is trusted only from brokers.
	clientTag = 64_402
	// maxOperatorPath limits the URL path of a tunneled request, because the path is logged before authorization. The
	// HTTP port has the same limit.
	maxOperatorPath = 16 << 10
	// maxOperatorAnswer limits a response body. Clients read at most 100 MiB.
	maxOperatorAnswer = 64 << 20
)

// clientOf returns the identity behind a tunneled HTTP request.
func clientOf(r *requestContext, req *kmsg.DescribeClusterRequest) (id auth.Identity, err error) {
	if client := api.TagValue(&req.UnknownTags, clientTag); r.forwarded && client != nil {
		return id, json.Unmarshal(client, &id)
	}
	return r.identity, nil
}

// operate serves a tunneled HTTP request and returns the encoded response. The HTTP handler does the authorization.
func (s *Server) operate(r *requestContext, client auth.Identity, message []byte) []byte {
	req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(message)))
	if err != nil {
		return refuseOperator(http.StatusBadRequest, "this is not an HTTP request: "+err.Error())
	}
	if len(req.RequestURI) > maxOperatorPath {
		return refuseOperator(http.StatusRequestURITooLong, fmt.Sprintf("the path has more than %d bytes", maxOperatorPath))
	}
	if req.Host != api.AnyHost && !r.forwarded {
		id, err := strconv.ParseInt(req.Host, 10, 32)
		if err != nil {
			return refuseOperator(http.StatusBadRequest, fmt.Sprintf("the host %q is not the id of a broker", req.Host))
		}
		if int32(id) != s.node.Self() {
			return s.forwardOperator(r, int32(id), message)
		}
	}
	if s.operator == nil || strings.HasPrefix(req.URL.Path, "/debug/") { // profiles are served only on the HTTP port
		return refuseOperator(http.StatusNotFound, "404 page not found")
	}
	if req.Method != http.MethodGet {
		s.log.Debug("An operator's request", "method", req.Method, "path", req.URL.Path,
			"client", r.clientID, "user", client.Principal, "remote", client.Host)
	}

	// The answer is in memory three times: in pieces, as a whole, and in the response.
	limit := int(min(maxOperatorAnswer, max((s.memory.Heap()-s.memory.StateBytes())/4, memory.Large)))
	a := &operatorAnswer{header: http.Header{}, status: http.StatusOK, limit: limit}
	s.operator.ServeHTTP(a, req.WithContext(auth.WithIdentity(r.ctx, client)))
	if a.tooLarge {
		return refuseOperator(http.StatusInsufficientStorage,
			fmt.Sprintf("the answer has more than %d bytes: ask the broker's HTTP port", limit))
	}
	return encodeAnswer(a.status, a.header, a.pieces...)
}

// forwardOperator forwards a tunneled request to another broker.
func (s *Server) forwardOperator(r *requestContext, id int32, message []byte) []byte {
	if s.node.Image().Brokers[id] == nil {
		return refuseOperator(http.StatusNotFound, fmt.Sprintf("broker %d is not registered", id))
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(api.TunnelTag, message)
	client, err := json.Marshal(r.identity)
	if err != nil {
		panic(err) // an Identity always encodes
	}
	req.UnknownTags.Set(clientTag, client)
	resp, err := s.node.Forward(r.ctx, id, req)
	if err != nil {
		return refuseOperator(http.StatusBadGateway, fmt.Sprintf("broker %d does not answer: %v", id, err))
	}
	answer := api.TagValue(&resp.(*kmsg.DescribeClusterResponse).UnknownTags, api.TunnelTag)
	if answer == nil {
		return refuseOperator(http.StatusBadGateway, fmt.Sprintf("broker %d has an older version, which does not know this request", id))
	}
	return answer
}

func refuseOperator(status int, message string) []byte {
	return encodeAnswer(status, http.Header{"Content-Type": {"text/plain; charset=utf-8"}}, []byte(message+"\n"))
}

// encodeAnswer allocates its result once, because growing a buffer would take four times the size of the body.
func encodeAnswer(status int, header http.Header, pieces ...[]byte) []byte {
	const headerBytes = 1 << 10
	size := 0
	for _, piece := range pieces {
		size += len(piece)
	}
	memory.MakeRoom(size)
	b := bytes.NewBuffer(make([]byte, 0, headerBytes+size+bytes.MinRead))

	body := net.Buffers(pieces)
	answer := http.Response{
		StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Header: header,
		ContentLength: int64(size), Body: io.NopCloser(&body),
	}
	_ = answer.Write(b) // reading from and writing to memory cannot fail
	return b.Bytes()
}

// operatorAnswer is an http.ResponseWriter that buffers the response.
type operatorAnswer struct {
	header   http.Header
	status   int
	wrote    bool // the status is final
	tooLarge bool
	pieces   [][]byte // of the body
	size     int
	limit    int // of size
}

var errAnswerTooLarge = errors.New("kafka: the answer is too large")

func (a *operatorAnswer) Header() http.Header { return a.header }

func (a *operatorAnswer) WriteHeader(status int) {
	if !a.wrote {
		a.status, a.wrote = status, true
	}
}

func (a *operatorAnswer) Write(b []byte) (int, error) {
	a.wrote = true
	if a.size+len(b) > a.limit {
		a.tooLarge = true
		return 0, errAnswerTooLarge
	}
	a.pieces = append(a.pieces, bytes.Clone(b))
	a.size += len(b)
	return len(b), nil
}
