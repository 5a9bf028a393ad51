package admin

import (
	"bytes"
	"maps"
	"net/http"
	"runtime/pprof"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// maxGoroutineBytes bounds the response of /v1/goroutines.
const maxGoroutineBytes = 8 << 20

// goroutines responds with the stacks of all goroutines, without argument values. Identical stacks are merged and
// counted.
func (s *Server) goroutines(w http.ResponseWriter, _ *http.Request) {
	select {
	case s.dumping <- struct{}{}:
		defer func() { <-s.dumping }()
	default:
		writeText(w, http.StatusTooManyRequests, "one at a time\n")
		return
	}
	var b bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&b, 1); err != nil {
		writeText(w, http.StatusInternalServerError, err.Error()+"\n")
		return
	}
	b.Truncate(min(b.Len(), maxGoroutineBytes))
	writeText(w, http.StatusOK, b.String())
}

// log responds with the last lines of the broker's log.
func (s *Server) log(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = s.o.Log.WriteTo(w) // fails only if the client has disconnected
}

// Metadata returns broker n's copy of the cluster metadata. It implements Options.Metadata.
func Metadata(n Node) *api.MetadataStatus {
	img := n.Image()
	out := &api.MetadataStatus{ClusterID: img.ClusterID, Version: img.Version}
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		out.Brokers = append(out.Brokers, img.Brokers[id])
	}
	names := func(rs []meta.Replica) (out []string) {
		for _, r := range rs {
			out = append(out, r.String())
		}
		return out
	}
	for t := range img.Topics() {
		name := t.Name
		d := api.TopicDefinition{Name: name, ID: t.ID.String(), Configs: t.Configs, DefaultFactor: t.DefaultFactor}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			d.Partitions = append(d.Partitions, api.PartitionDefinition{
				Replicas: names(p.Replicas), Removing: names(p.Removing), Adding: p.AddingNodes(), Epoch: p.Epoch, Losses: p.Losses,
			})
		}
		out.Topics = append(out.Topics, d)
	}
	return out
}
