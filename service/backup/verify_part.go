package backup

import (
	"context"
	"hash/crc32"
	"maps"

	"github.com/balsa-broker/balsa/cluster/api"
)

// A backup reuses the objects of earlier ones, so one corrupt object would spoil all later backups. Each scheduled
// backup is therefore followed by the verification of one part of its objects. The parts take turns.

// leastPartBytes keeps a small backup from being divided.
const leastPartBytes = 64 << 20

// part selects the objects that a verification reads. The zero value selects all.
type part struct {
	rounds int64  // the most parts into which the backup is divided
	turn   uint64 // selects one of them
}

// narrow removes the objects of the other parts. An object stays in its part while their number does not change.
func (p part) narrow(uses map[string]*objectUse) {
	var bytes int64
	for _, use := range uses {
		bytes += use.size()
	}
	parts := uint64(max(min(bytes/leastPartBytes, p.rounds), 1))
	maps.DeleteFunc(uses, func(name string, _ *objectUse) bool {
		return uint64(crc32.ChecksumIEEE([]byte(name)))%parts != p.turn%parts
	})
}

// verifyPart verifies a part of the last scheduled backup, unless that was done already. It is not listed as a job.
func (vr *verifier) verifyPart(ctx context.Context, turn uint64) (done bool) {
	m, rounds := vr.scheduled.Swap(nil), vr.env.node.Config().BackupVerifyRounds()
	if m == nil || rounds < 0 {
		return false
	}
	// The verification logs its error, and records any damage.
	_ = vr.verify(ctx, &job{Kind: api.JobVerify, manifest: m}, part{rounds, turn})
	return true
}
