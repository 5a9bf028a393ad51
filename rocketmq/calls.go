package rocketmq

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
)

// Brokers ask each other about their clients with calls of the kind KindRocketMQ. Brokers of different versions
// exchange them, so their JSON may only be extended.
//
//	request:  name of the call, byte 0, JSON
//	response: JSON

// callAllTime is how long callAll waits for a broker.
const callAllTime = 500 * time.Millisecond

type callHandler func(ctx context.Context, question []byte) ([]byte, error)

// onCall sets the handler of a call.
func onCall[Q, A any](s *Server, name string, serve func(context.Context, Q) (A, error)) {
	s.calls.Store(name, callHandler(func(ctx context.Context, encoded []byte) ([]byte, error) {
		var question Q
		if err := json.Unmarshal(encoded, &question); err != nil {
			return nil, err
		}
		answer, err := serve(ctx, question)
		if err != nil {
			return nil, err
		}
		return json.Marshal(answer)
	}))
}

func (s *Server) serveCall(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	name, question, _ := bytes.Cut(payload, []byte{0})
	serve, ok := s.calls.Load(string(name))
	if !ok {
		return nil, fmt.Errorf("rocketmq: the call %.40q is unknown", name)
	}
	return serve.(callHandler)(ctx, question)
}

// call asks one broker, which may be this one.
func call[A any](ctx context.Context, s *Server, node int32, name string, question any) (answer A, err error) {
	encoded, err := json.Marshal(question)
	if err != nil {
		return answer, err
	}
	encoded, err = s.node.Call(ctx, node, clusterwire.KindRocketMQ, append([]byte(name+"\x00"), encoded...))
	if err == nil {
		err = json.Unmarshal(encoded, &answer)
	}
	return answer, err
}

// callAll asks all live brokers, including this one, and returns the answers that arrive within callAllTime.
func callAll[A any](ctx context.Context, s *Server, name string, question any) map[int32]A {
	ctx, cancel := context.WithTimeout(ctx, callAllTime)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	answers := map[int32]A{}
	for _, node := range s.liveBrokers() {
		calls.Go(func() {
			answer, err := call[A](ctx, s, node, name, question)
			if err != nil {
				s.log.Debug("a broker did not answer", "node", node, "call", name, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[node] = answer
		})
	}
	calls.Wait()
	return answers
}
