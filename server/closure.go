package server

// This file keeps a closed cluster closed, whatever the settings of one start are. See docs/design/security.md.

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/service/auth"
)

// securityRecord is the record in a broker's data directory. One goroutine at a time uses it.
type securityRecord struct {
	datadir.Security
	fs  vfs.FS
	dir string
	// wasPrivate is set if the directory has no record, but the mode by which older versions marked a secured broker.
	wasPrivate bool
}

// CheckClosure returns an error if the data directory belongs to a closed cluster, and the settings lack its security.
// It is not public API.
func CheckClosure(b *config.Broker) error {
	_, err := readSecurityRecord(Options{Config: b}, vfs.OS())
	return err
}

// readSecurityRecord reads the record, and returns an error if the broker must not start with its settings.
func readSecurityRecord(o Options, fsys vfs.FS) (*securityRecord, error) {
	r := &securityRecord{fs: fsys, dir: o.Config.DataDir()}
	stored, found, err := datadir.ReadSecurity(fsys, r.dir)
	if err != nil {
		return nil, dataDirError(r.dir, err)
	}
	r.Security = stored

	if _, err := datadir.Read(fsys, r.dir); err == nil && !found {
		info, err := os.Stat(r.dir)
		r.wasPrivate = err == nil && info.Mode().Perm()&0o077 == 0
	}
	if lacksSecurity(o.Config, stored) && !o.DropSecurity {
		return nil, missingSecurity(r.dir)
	}
	return r, nil
}

// lacksSecurity reports whether a broker needs settings that it does not have. A cluster that was closed by a command
// needs none.
func lacksSecurity(b *config.Broker, state datadir.Security) bool {
	return state.Closed && !b.HasOwnLogin() && (state.OwnLogin || state.Logins != meta.LoginsRequired)
}

func missingSecurity(dir string) error {
	// deploy/compose/up.sh looks for the words "was secured".
	return &SettingError{Flag: "data-dir", Value: dir, Problem: "this cluster was secured, but no listener in these " +
		"settings requires a login. Restore --secure or the listeners. To let everybody in, run balsa cluster open " +
		"while the cluster runs with its security, or start once with --previous-security drop"}
}

// save stores the cluster's state, unless the record has it already.
func (r *securityRecord) save(state meta.Security, ownLogin bool) error {
	if state.Parameter() == r.Parameter() && ownLogin == r.OwnLogin {
		return nil
	}
	next := datadir.Security{Security: state, OwnLogin: ownLogin}
	if err := next.Save(r.fs, r.dir); err != nil {
		return fmt.Errorf("recording the cluster's security: %w", err)
	}
	r.Security = next
	return nil
}

// settleClosure makes the broker's settings, its record and the metadata agree, before clients are served. It returns
// an error if the broker must not serve them.
func (s *Server) settleClosure(node *cluster.Node) error {
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		img := node.Image()
		state, opens, err := s.wantedSecurity(img)
		if err != nil {
			return err
		}

		err = node.Admin.ChangeSecurity(s.ctx, func(stored *meta.Security) {
			stored.Closed, stored.Logins = state.Closed, state.Logins
			stored.DenyByDefault, stored.DryRunEnded = state.DenyByDefault, state.DryRunEnded
		})
		state.Epoch = max(state.Epoch, node.Image().Security().Epoch)
		if err != nil {
			s.o.Logger.Warn("the cluster's state of security is not stored yet", "err", err)
			if err := backoff.Wait(s.ctx); err != nil {
				return err
			}
			continue
		}

		if opens {
			operator := auth.Identity{Principal: auth.Anonymous, Operator: true}
			s.guard.Changed(operator, "--previous-security drop", "opened the cluster")
		}
		return s.record.save(state, s.o.Config.HasOwnLogin())
	}
}

// wantedSecurity returns the state that the cluster must have once this broker serves clients, and whether that opens
// a closed cluster.
func (s *Server) wantedSecurity(img *meta.Image) (state meta.Security, opens bool, err error) {
	// The metadata can be older than the record after a recovery of the controller.
	b := s.config()
	state = img.Security()
	if state.Epoch < s.record.Epoch || state.Epoch == 0 {
		state = s.record.Security.Security
	}

	// The first broker with a login closes the cluster. Users who have needed no rule so far keep their access.
	if s.o.Config.HasOwnLogin() {
		if !state.Closed {
			authorizer, dryRun := b.Authorizer()
			state.Closed = true
			state.DenyByDefault = isUnused(img) || (authorizer && !dryRun)
		}
		return state, false, nil
	}

	if s.o.DropSecurity && state.Logins == meta.LoginsRequired {
		s.o.Logger.Warn("--previous-security drop does not undo balsa cluster close; run balsa cluster open")
	}
	securedByOlderVersion := s.record.wasPrivate && img.Users != nil && !b.Secured()
	switch {
	case !securedByOlderVersion && !lacksSecurity(s.o.Config, datadir.Security{Security: state}):
		return state, false, nil
	case !s.o.DropSecurity:
		return state, false, missingSecurity(s.record.dir)
	}
	return state.Opened(), true, nil
}

// isUnused reports whether a cluster has never had a user, and has no topic or queue.
func isUnused(img *meta.Image) bool {
	for range img.Topics() {
		return false
	}
	return img.Users == nil
}

// followClosure keeps the record current, and makes restrictions permanent, until the broker stops.
func (s *Server) followClosure(node *cluster.Node) {
	for {
		changed := node.Changed() // get the channel before reading the metadata, so that no change is missed
		var again <-chan time.Time
		if err := s.recordClosure(s.ctx, node); err != nil && s.ctx.Err() == nil {
			s.o.Logger.Warn("the cluster's state of security is not stored yet", "err", err)
			again = time.After(time.Second)
		}

		select {
		case <-changed:
		case <-again:
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *Server) recordClosure(ctx context.Context, node *cluster.Node) (err error) {
	img := node.Image()
	state := img.Security()
	if state.Epoch > s.record.Epoch {
		err = s.record.save(state, s.record.OwnLogin)
	}

	// Removing a setting or a rule must not widen anybody's access later.
	if !state.DryRunEnded && s.o.Config.EndsDryRun(img.ClusterConfig) {
		err = cmp.Or(err, node.Admin.ChangeSecurity(ctx, func(stored *meta.Security) { stored.DryRunEnded = true }))
	}
	hasLogins := state.Closed || state.Logins != meta.LoginsAsConfigured
	if denies, _ := node.Config().Authorizer(); denies || !hasLogins || node.Controller() != s.o.Config.NodeID() {
		return err
	}
	const perCommand = 1000
	for changes := range slices.Chunk(s.guard.NewlyRestricted(img), perCommand) {
		err = cmp.Or(err, node.Admin.SetParameters(ctx, changes...))
	}
	return err
}
