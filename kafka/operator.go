package kafka

// The operator's API inside DescribeCluster
//
// An operator's requests that Kafka has no API for (drain a broker, rebuild a replica, show the log) are routes of the
// broker's HTTP API. A client that reaches only the Kafka port sends the HTTP request in the tagged field api.TunnelTag, and
// gets the HTTP response in the field of the same number. Both are HTTP/1.1 messages. A new route needs no code here.
//
// The host of the request says who answers: the id of a broker, or "any" for the broker that the client is connected to. A
// request for another broker is forwarded to it on the connection between the brokers, with the client's identity: the broker that answers checks the
// rights, because lists leave out what the client may not see. Brokers that ask for themselves name no client, and may do everything.

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/auth"
)

const (
	// clientTag is the number of the field in which a broker says whose request it forwards. Nobody else is believed.
	clientTag = 64_402
	// maxOperatorPath bounds a path, which is logged before the client's rights are checked. The HTTP port takes no longer ones.
	maxOperatorPath = 16 << 10
	// maxOperatorAnswer bounds the body of an answer. Clients read at most 100 MiB.
	maxOperatorAnswer = 64 << 20
)

// clientOf returns who sends an operator's request.
func clientOf(r *requestContext, req *kmsg.DescribeClusterRequest) (id auth.Identity, err error) {
	if client := api.TagValue(&req.UnknownTags, clientTag); r.forwarded && client != nil {
		return id, json.Unmarshal(client, &id)
	}
	return r.identity, nil
}

// operate answers an operator's HTTP request with an HTTP response. The handler of the HTTP API checks the client's rights.
func (s *Server) operate(r *requestContext, client auth.Identity, message []byte) []byte {
	req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(message)))
	if err != nil {
		return refuseOperator(http.StatusBadRequest, "this is no HTTP request: "+err.Error())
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
	if s.operator == nil || strings.HasPrefix(req.URL.Path, "/debug/") { // profiles are for those who reach the HTTP port
		return refuseOperator(http.StatusNotFound, "404 page not found")
	}
	if req.Method != http.MethodGet {
		s.log.Info("An operator's request", "method", req.Method, "path", req.URL.Path, "client", r.clientID, "user", client.Principal, "remote", client.Host)
	}
	a := &operatorAnswer{header: http.Header{}, status: http.StatusOK}
	s.operator.ServeHTTP(a, req.WithContext(auth.WithIdentity(r.ctx, client)))
	if a.tooLarge {
		return refuseOperator(http.StatusInsufficientStorage, fmt.Sprintf("the answer has more than %d bytes: ask the broker's HTTP port", maxOperatorAnswer))
	}
	return encodeAnswer(a.status, a.header, a.body.Bytes())
}

// forwardOperator has another broker answer.
func (s *Server) forwardOperator(r *requestContext, id int32, message []byte) []byte {
	if s.node.Image().Brokers[id] == nil {
		return refuseOperator(http.StatusNotFound, fmt.Sprintf("broker %d is not registered", id))
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(api.TunnelTag, message)
	client, err := json.Marshal(r.identity)
	if err != nil {
		panic(err) // a struct of texts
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

func encodeAnswer(status int, header http.Header, body []byte) []byte {
	var b bytes.Buffer
	answer := http.Response{
		StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Header: header, ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}
	_ = answer.Write(&b) // neither the body nor the buffer can fail
	return b.Bytes()
}

// operatorAnswer collects what a handler answers.
type operatorAnswer struct {
	header   http.Header
	status   int
	wrote    bool // the status is final
	tooLarge bool
	body     bytes.Buffer
}

var errAnswerTooLarge = errors.New("broker: the answer is too large")

func (a *operatorAnswer) Header() http.Header { return a.header }

func (a *operatorAnswer) WriteHeader(status int) {
	if !a.wrote {
		a.status, a.wrote = status, true
	}
}

func (a *operatorAnswer) Write(b []byte) (int, error) {
	a.wrote = true
	if a.body.Len()+len(b) > maxOperatorAnswer {
		a.tooLarge = true
		return 0, errAnswerTooLarge
	}
	return a.body.Write(b)
}
