package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// listHoldups serves /v1/holdups.
func (s *Server) listHoldups(w http.ResponseWriter, r *http.Request) {
	entries, visible := s.o.Holdups.List(), s.mayDescribe(r)
	if name := r.URL.Query().Get("topic"); name != "" {
		wanted := s.o.Guard.Metadata().Topic(name).Holdup("")
		entries = slices.DeleteFunc(entries, func(e holdup.Entry) bool {
			// Even a count would show that a hidden queue of this name exists.
			return e.Queue == "" || e.Queue != wanted.Queue || e.VHost != wanted.VHost || !visible(e.Holdup)
		})
	}

	all := summarize(entries, visible)
	for i := range all {
		if all[i].Reason == string(holdup.StateFull) && s.o.Memory != nil {
			all[i].Detail = describeUses(s.o.Memory().Uses)
		}
	}
	writeCompact(w, all)
}

// describeUses returns a sentence that names the largest uses of memory, or nothing if none is known.
func describeUses(uses []api.MemoryUse) string {
	const named = 3
	var parts []string
	for _, u := range uses[:min(len(uses), named)] {
		parts = append(parts, fmt.Sprintf("%s (about %s)", u.Name, humanize.Bytes(u.Bytes)))
	}
	if len(parts) == 0 {
		return ""
	}
	return "Most of the memory is taken by " + strings.Join(parts, ", ") + "."
}

// mayDescribe returns the test for the queues whose names the sender of a request may learn.
func (s *Server) mayDescribe(r *http.Request) func(holdup.Holdup) bool {
	id := auth.IdentityOfRequest(r)
	return func(h holdup.Holdup) bool {
		if h.VHost == "" {
			return s.mayDescribeOwner(id, drops.Owner{Kind: drops.Topic, Name: h.Queue})
		}
		return s.mayDescribeOwner(id, drops.Owner{Kind: drops.Queue, VHost: h.VHost, Name: h.Queue})
	}
}

// summarize groups the entries of a board by reason. It counts each queue and each client once, and names the oldest.
func summarize(oldestFirst []holdup.Entry, visible func(holdup.Holdup) bool) []api.Holdups {
	all, counted := []api.Holdups{}, map[holdup.Holdup]bool{}
	isNew := func(h holdup.Holdup) bool {
		known := counted[h]
		counted[h] = true
		return !known
	}

	for _, e := range oldestFirst {
		seconds := int64(time.Since(e.Since).Seconds())
		i := slices.IndexFunc(all, func(g api.Holdups) bool { return g.Reason == string(e.Reason) })
		if i < 0 {
			i = len(all)
			all = append(all, api.Holdups{Reason: string(e.Reason), Seconds: seconds})
		}
		g := &all[i]

		if e.Queue != "" && isNew(holdup.Holdup{VHost: e.VHost, Queue: e.Queue, Reason: e.Reason}) {
			g.QueueCount++
			if len(g.Queues) < api.MaxHeld && visible(e.Holdup) {
				g.Queues = append(g.Queues, api.Held{VHost: e.VHost, Name: e.Queue, Seconds: seconds})
			}
		}
		if e.Client != "" && isNew(holdup.Holdup{Client: e.Client, Reason: e.Reason}) {
			g.ClientCount++
			if len(g.Clients) < api.MaxHeld {
				g.Clients = append(g.Clients, api.Held{Name: e.Client, Seconds: seconds})
			}
		}
	}
	return all
}
