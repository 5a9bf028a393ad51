package admin

import (
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/auth"
)

// listDrops serves /v1/drops.
func (s *Server) listDrops(w http.ResponseWriter, r *http.Request) {
	id := auth.IdentityOfRequest(r)
	all, listed := []api.Dropped{}, map[drops.Reason]int{}
	for _, e := range s.o.Drops.List() {
		if listed[e.Reason] == api.MaxDropped || !s.mayDescribeOwner(id, e.Owner) {
			continue
		}
		listed[e.Reason]++
		all = append(all, api.Dropped{
			Kind: string(e.Kind), VHost: e.VHost, Name: e.Name,
			Reason: e.Reason.String(), Messages: e.Messages, Seconds: int64(time.Since(e.Last).Seconds()),
		})
	}
	writeCompact(w, all)
}

// mayDescribeOwner reports whether a user may learn the name of a queue, topic or exchange.
func (s *Server) mayDescribeOwner(id auth.Identity, o drops.Owner) bool {
	switch o.Kind {
	case drops.Topic:
		return s.o.Guard.Allows(id, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, o.Name)
	case drops.Exchange:
		return s.o.Guard.Permits(id, auth.OnExchange(kmsg.ACLOperationDescribe, o.VHost, o.Name))
	default:
		return s.o.Guard.Permits(id, auth.OnQueue(kmsg.ACLOperationDescribe, o.VHost, o.Name))
	}
}
