package rocketmq

import (
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// The calls with which brokers ask each other about their clients.
var (
	methodGateways    = method[struct{}, []Gateway]("gateways")
	methodConsumers   = method[string, []consumerInfo]("consumers")
	methodClientIDs   = method[string, []string]("client-ids")
	methodClientOwner = method[string, string]("client-owner")
	methodHasClient   = method[clientRequest, bool]("has-client")
	methodAskClient   = method[clientRequest, clientResponse]("ask-client")
	methodProducers   = method[string, []connection]("producers")
	methodGroups      = method[string, []string]("groups")
	methodReset       = method[resetCall, struct{}]("reset")
)

const (
	// callAllTime is how long callAll waits for a broker.
	callAllTime = 500 * time.Millisecond
	// callEveryTime is how long callEvery waits for a broker. Clients wait 3 s for a response.
	callEveryTime = 2500 * time.Millisecond
	// livenessInterval is how often gather checks whether the brokers that it waits for are still live.
	livenessInterval = 100 * time.Millisecond
)

func method[Q, A any](name string) calls.Method[Q, A] {
	return calls.Method[Q, A]{Kind: clusterwire.KindRocketMQ, Name: name, Envelope: calls.Prefixed}
}

func (s *Server) serveCalls() {
	calls.Serve(s.node,
		methodGateways.Handler(s.ownGateways),
		methodConsumers.Handler(s.ownConsumers),
		methodClientIDs.Handler(s.ownClientIDs),
		methodClientOwner.Handler(s.clientOwner),
		s.o.Searches,
		methodHasClient.Handler(s.hasClient),
		methodAskClient.Handler(s.askOwnClient),
		methodProducers.Handler(s.ownProducers),
		methodGroups.Handler(s.ownGroups),
		methodReset.Handler(s.notifyReset),
	)
}

// callAll asks all live brokers, including this one, and returns the answers that arrive within callAllTime.
func callAll[Q, A any](ctx context.Context, s *Server, m calls.Method[Q, A], question Q) map[int32]A {
	answers, _ := callLive(ctx, s, callAllTime, m, question)
	return answers
}

// callEvery is like callAll, for questions where a missing answer must not count as a negative one. It waits longer,
// and returns a refusal with the other answers if a live broker has not responded.
func callEvery[Q, A any](ctx context.Context, s *Server, m calls.Method[Q, A], question Q) (map[int32]A, error) {
	answers, late := callLive(ctx, s, callEveryTime, m, question)
	if len(late) > 0 {
		return answers, refuse(wire.SystemError, "broker %d has not responded in time; try again", late[0])
	}
	return answers, nil
}

func callLive[Q, A any](
	ctx context.Context, s *Server, wait time.Duration, m calls.Method[Q, A], question Q,
) (answers map[int32]A, late []int32) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return gather(ctx, s.liveBrokers, func(node int32) (A, error) {
		answer, err := m.Call(ctx, s.node, node, question)
		if err != nil {
			s.log.Debug("a broker did not answer", "peer", node, "call", m.Name, "err", err)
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
	answers, late = map[int32]A{}, live()
	outcomes := work.StartAll(late, ask)
	tick := time.NewTicker(livenessInterval)
	defer tick.Stop()
	for len(late) > 0 && ctx.Err() == nil {
		select {
		case o := <-outcomes:
			if o.Err == nil {
				answers[o.Node] = o.Result
			} else if ctx.Err() != nil {
				continue
			}
			late = slices.DeleteFunc(late, func(node int32) bool { return node == o.Node })
		case <-tick.C:
			now := live()
			late = slices.DeleteFunc(late, func(node int32) bool { return !slices.Contains(now, node) })
		case <-ctx.Done():
		}
	}
	return answers, late
}
