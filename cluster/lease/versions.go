package lease

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// The KindVersion request serves two purposes. A broker that renews its metadata lease asks for version 0. A broker
// that has changed the metadata asks for the version of that change. The receiver responds once it has applied the
// requested version.
//
//	request:  version uvarint
//	response: version uvarint | the names of the controller's voters, as the responding broker knows them
//
// A broker that has not registered since its start lists no voters, because its metadata may be older than a version
// that it reported before the restart.

// versionAnswer is the result of a KindVersion request.
type versionAnswer struct {
	node    int32
	version uint64
	voters  string
	err     error
	stopped bool // nothing listens at the broker's address, so its process is not running
}

func (l *Lease) askVersion(ctx context.Context, node int32, version uint64) versionAnswer {
	b, err := l.peers.Call(ctx, node, wire.KindVersion, binary.AppendUvarint(nil, version))
	a := versionAnswer{node: node, err: err, stopped: transport.NotListening(err)}
	if err == nil {
		r := wire.Reader{Rest: b}
		a.version = r.Uvarint()
		a.voters = string(r.Rest)
		if r.Bad {
			a.err = wire.ErrMalformed
		}
	}
	return a
}

// AnswerVersion handles wire.KindVersion.
func (l *Lease) AnswerVersion(ctx context.Context, payload []byte) ([]byte, error) {
	r := wire.Reader{Rest: payload}
	version := r.Uvarint()
	if r.Bad {
		return nil, wire.ErrMalformed
	}
	if version > 0 {
		ctx, cancel := context.WithTimeout(ctx, l.timing.MetadataLease)
		defer cancel()
		if err := l.ctl.WaitVersion(ctx, version); err != nil {
			return nil, err
		}
		l.applyChange(ctx)
	}
	// Read the voters before the image. If voters are listed, the image then includes this broker's registration.
	voters := l.newQuorum().names
	return append(binary.AppendUvarint(nil, l.metadata.Image().Version), voters...), nil
}

// quorum counts the responses of the controller's voters. A response counts only if it lists the same voters that this
// broker knows. Any two majorities counted in this way overlap, even while voters are being replaced.
type quorum struct {
	names  string // empty if this broker has not registered since its start
	voters []int32
	votes  int
}

// newQuorum begins a count with this broker's own vote.
func (l *Lease) newQuorum() *quorum {
	q := &quorum{}
	if !l.metadata.Registered() {
		return q
	}
	for _, m := range l.ctl.Members() {
		if m.Voter {
			q.names += string(m.ServerID()) + " "
			q.voters = append(q.voters, m.Node)
		}
	}
	q.add(versionAnswer{node: l.self, voters: q.names})
	return q
}

// add counts a broker's answer if it is a valid response from a voter, and reports whether it did. Call it at most once
// per broker.
func (q *quorum) add(a versionAnswer) bool {
	if a.err != nil || a.voters != q.names || !slices.Contains(q.voters, a.node) {
		return false
	}
	q.votes++
	return true
}

func (q *quorum) majority() bool { return 2*q.votes > len(q.voters) }
