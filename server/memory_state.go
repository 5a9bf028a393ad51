package server

import (
	"cmp"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// This file tells the operator that stored state has filled the broker's memory, and which kind.

// usesEvery is how often the uses of memory are estimated while it is short. That walks all of the state.
const usesEvery = 5 * time.Second

// unusedGroups names the one use of memory that grows without anybody noticing, with its remedy.
const unusedGroups = "unused groups, which `balsa group list --state Unused` shows and `balsa group delete` removes"

// watchState follows the pressure on the memory, until the broker stops.
func (s *Server) watchState(node *cluster.Node) {
	var compiled uint64
	var estimated time.Time
	var endHoldup func() // nil while there is room
	for retry.Sleep(s.ctx, memoryStep) == nil {
		// Routing tables can be larger than their bindings. They must be measured before further bindings are accepted,
		// and must not keep deleted ones until the next message.
		if img := node.Image(); img.Version != compiled {
			router.Compile(img)
			compiled = img.Version
		}

		short := s.memory.Pressure() > memory.Ample
		if short && (endHoldup == nil || time.Since(estimated) >= usesEvery) {
			s.memoryUses.Store(new(s.estimateUses(node)))
			estimated = time.Now()
		}

		switch {
		case short && endHoldup == nil:
			endHoldup = s.memory.Holdups.Begin(holdup.Holdup{Reason: holdup.StateFull})
			largest := (*s.memoryUses.Load())[0]
			s.o.Logger.Warn("Stored state has filled its memory: new topics, queues, bindings, groups and producers "+
				"are refused", "limit", humanize.Bytes(s.memory.StateLimit()), "largest", largest.Name,
				"size", humanize.Bytes(largest.Bytes))
		case !short && endHoldup != nil:
			endHoldup()
			endHoldup = nil
			s.memoryUses.Store(nil)
			s.o.Logger.Info("The broker has room for stored state again")
		}
	}
}

// estimateUses returns the approximate memory of each kind of state, the largest first.
func (s *Server) estimateUses(node *cluster.Node) []api.MemoryUse {
	var state memory.State
	var producers, groups, unused, transactions int64
	state.Connections, state.AwakeReplicas = s.listener.Connections(), node.Awake()
	state.WaitingCalls = s.listener.WaitingCalls()
	for p := range node.LoadedReplicas() {
		if p.Sleep().Point() != nil && !p.Sleep().Unwritten() {
			state.SleepingReplicas++
		}
		producers += p.ProducerBytes()
		switch shard := p.Machine().(type) {
		case *coordinator.Shard[*group.State]:
			groups += shard.Bytes()
			shard.View(func(st *group.State) { unused += s.groups.UnusedBytes(st) })
		case *coordinator.Shard[*txn.State]:
			transactions += shard.Bytes()
		}
	}

	metadata := node.Image().Footprint()
	uses := []api.MemoryUse{
		{Name: "topics and queues", Bytes: metadata.Topics + state.ReplicaBytes()},
		{Name: "bindings and exchanges", Bytes: metadata.Bindings},
		{Name: "users, permissions and parameters", Bytes: metadata.Access},
		{Name: "policies and group settings", Bytes: metadata.Settings},
		{Name: "groups and their offsets", Bytes: max(groups-unused, 0)},
		{Name: unusedGroups, Bytes: unused},
		{Name: "transactional IDs", Bytes: transactions},
		{Name: "idempotent producers", Bytes: producers},
		{Name: "schemas", Bytes: s.schemas.Load().Bytes()},
		{Name: "delayed and unacknowledged messages", Bytes: s.memory.Stored()},
		{Name: "connections", Bytes: state.ConnectionBytes()},
	}
	uses = slices.DeleteFunc(uses, func(u api.MemoryUse) bool { return u.Bytes == 0 })

	// The rest is named too, so that the largest known kind is not blamed for it.
	unknown := s.memory.StateBytes()
	for _, u := range uses {
		unknown -= u.Bytes
	}
	if unknown > 0 || len(uses) == 0 {
		uses = append(uses, api.MemoryUse{Name: "the broker itself", Bytes: unknown})
	}
	slices.SortStableFunc(uses, func(a, b api.MemoryUse) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return uses
}
