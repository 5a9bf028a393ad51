package partition

import (
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// Heartbeats is a transport that delivers heartbeats outside Raft's main goroutine. It wraps the stable store, so that
// it sees each new term before the term is saved.
type Heartbeats interface {
	Stable(s raft.StableStore) raft.StableStore
}

// voteStore is the group's stable store. Raft panics if it cannot save a term, and it saves a heartbeat's term on the
// transport's goroutine. So voteStore hides such a failure from Raft and stops this group instead (safety rule 7). That
// is safe: the replica then stores nothing and grants no vote, and it may forget a term in which it has not voted.
//
// Raft handles heartbeats concurrently with its main goroutine, and that race could lower the term. The transport
// prevents the race (see Heartbeats). If it happens anyway, voteStore keeps the newer term and restarts the group. The
// heartbeat blocks until Raft has stopped, because in the older term Raft would accept entries from a leader that this
// replica has voted out.
type voteStore struct {
	raft.StableStore
	group *Group
	life  *lifecycle

	mu   sync.Mutex
	high uint64 // the highest term that Raft has asked to save
}

func (v *voteStore) SetUint64(key []byte, val uint64) error {
	if string(key) == keyCurrentTerm && v.termBack(val) {
		g := v.group.running.Load()
		v.group.requestRestart(restartRequest{why: "the term was about to be set back"})
		if g != nil {
			<-g.ended
		}
		return nil
	}
	err := v.life.failed()
	if err == nil {
		if err = v.StableStore.SetUint64(key, val); err != nil {
			err = fmt.Errorf("save %s: %w", key, err)
			v.life.failStop(err)
		}
	}
	if string(key) == keyCurrentTerm {
		return nil
	}
	return err
}

func (v *voteStore) termBack(val uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.high == 0 {
		v.high, _ = v.GetUint64([]byte(keyCurrentTerm))
	}
	if val < v.high {
		return true
	}
	v.high = val
	return false
}

func (v *voteStore) Set(key, val []byte) error {
	if err := v.life.failed(); err != nil {
		return err
	}
	if err := v.StableStore.Set(key, val); err != nil {
		err = fmt.Errorf("save %s: %w", key, err)
		v.life.failStop(err)
		return err
	}
	return nil
}
