package rocketmq

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// Brokers ask each other about their clients with calls of the kind KindRocketMQ. Brokers of different versions
// exchange them, so their JSON may only be extended.
//
//	request:  name of the call, byte 0, JSON
//	response: JSON

const (
	// callAllTime is how long callAll waits for a broker.
	callAllTime = 500 * time.Millisecond
	// callEveryTime is how long callEvery waits for a broker. Clients wait 3 s for a response.
	callEveryTime = 2500 * time.Millisecond
	// livenessInterval is how often gather checks whether the brokers that it waits for are still live.
	livenessInterval = 100 * time.Millisecond
)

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
	answers, _ := callLive[A](ctx, s, callAllTime, name, question)
	return answers
}

// callEvery is like callAll, for questions where a missing answer must not count as a negative one. It waits longer,
// and returns a refusal with the other answers if a live broker has not responded.
func callEvery[A any](ctx context.Context, s *Server, name string, question any) (map[int32]A, error) {
	answers, late := callLive[A](ctx, s, callEveryTime, name, question)
	if len(late) > 0 {
		return answers, refuse(wire.SystemError, "broker %d has not responded in time; try again", late[0])
	}
	return answers, nil
}

func callLive[A any](
	ctx context.Context, s *Server, wait time.Duration, name string, question any,
) (answers map[int32]A, late []int32) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return gather(ctx, s.liveBrokers, func(node int32) (A, error) {
		answer, err := call[A](ctx, s, node, name, question)
		if err != nil {
			s.log.Debug("a broker did not answer", "node", node, "call", name, "err", err)
		}
		return answer, err
	})
}

// gather asks the live brokers concurrently, and waits for each one until it responds or is no longer live. A broker
// that fails has no answer: it is starting, or does not serve RocketMQ. late lists the brokers that were still awaited
// when ctx ended.
func gather[A any](
	ctx context.Context, live func() []int32, ask func(node int32) (A, error),
) (answers map[int32]A, late []int32) {
	type outcome struct {
		node   int32
		answer A
		err    error
	}
	answers, late = map[int32]A{}, live()
	outcomes := make(chan outcome, len(late))
	for _, node := range late {
		go func() {
			answer, err := ask(node)
			outcomes <- outcome{node, answer, err}
		}()
	}
	tick := time.NewTicker(livenessInterval)
	defer tick.Stop()
	for len(late) > 0 && ctx.Err() == nil {
		select {
		case o := <-outcomes:
			if o.err == nil {
				answers[o.node] = o.answer
			} else if ctx.Err() != nil {
				continue
			}
			late = slices.DeleteFunc(late, func(node int32) bool { return node == o.node })
		case <-tick.C:
			now := live()
			late = slices.DeleteFunc(late, func(node int32) bool { return !slices.Contains(now, node) })
		case <-ctx.Done():
		}
	}
	return answers, late
}
