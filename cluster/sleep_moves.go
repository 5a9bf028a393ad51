package cluster

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// moverHost implements moves.Sleeper.
type moverHost struct {
	*sleeper
	opener *opener
}

func (h moverHost) WakeInTurn(r *replica.Local) { h.starts.request(r, startInBackground) }

func (h moverHost) WakeNow(r *replica.Local) {
	if p := r.Partition(); p != nil {
		p.Sleep().AbandonChange()
	}
	h.starts.request(r, startForClient)
}

func (h moverHost) CopyOpener(at *partition.SleepPoint, log *partition.LogCopy) replica.OpenFunc {
	return func(
		r *replica.Local, t *meta.Topic, _ []partition.Replica, cfg func() config.Topic,
	) (*partition.Partition, error) {
		staged := h.store.Opens().Stage(r.Dir)
		o, err := h.opener.openOptions(r, t, staged, staged, cfg)
		if err != nil {
			return nil, err
		}
		return partition.OpenCopy(o, at, log)
	}
}
