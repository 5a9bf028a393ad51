package gateway

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/quota"
)

// This file has administer, the function through which every change of a client passes. The files admin_*.go and
// topology.go describe the kinds of changes to it.

// Cluster validates and makes changes of the metadata. It is a cluster.NodeWithAdmin, or a fake in the tests of a front
// end.
type Cluster interface {
	CreateTopics(ctx context.Context, specs []admin.TopicSpec, validateOnly bool) ([]*meta.Topic, []error)
	DeleteTopics(ctx context.Context, ids []meta.TopicID) []error
	CreatePartitions(ctx context.Context, topic string, count int32, assignment [][]int32, validateOnly bool) error
	SettingsRules() admin.SettingsRules
	AlterConfigs(ctx context.Context, resourceType int8, resource string, set map[string]*string, replaceAll bool) error

	CreateUsers(ctx context.Context, changes []meta.UserChange, local bool) error
	ChangeUsers(ctx context.Context, changes []meta.UserChange) error
	ChangeACLs(ctx context.Context, remove, add []meta.ACL) error
	AlterClientQuotas(ctx context.Context, changes []meta.SetClientQuotas, validateOnly bool) []error
	SetParameters(ctx context.Context, changes ...meta.Parameter) error

	Reassign(ctx context.Context, factorMayChange bool, moves ...admin.Reassignment) []error
	UpdateFeatures(ctx context.Context, updates []meta.FeatureUpdate, validateOnly bool) error
	Broker(id int32) health.Broker
	Decommission(ctx context.Context, node int32, cancel bool) error
}

// Request describes an administrative request.
type Request struct {
	// Name names the request in the audit log.
	Name string
	// DryRun ends each change after its validation.
	DryRun bool
	// Quota is set by a front end that expresses pauses itself; see Session.ChangesFor. A change that exceeds it is
	// refused with ErrOverChangeQuota.
	Quota *quota.Mutations
	// Forwarded marks a request of another broker, which has already charged and logged the client's change.
	Forwarded bool
	// VHost is the virtual host whose administrators may make the request. The default is the client's home.
	VHost string
}

// ErrOverChangeQuota refuses a change that exceeds Request.Quota.
var ErrOverChangeQuota = refusal.Errorf(refusal.Throttled, "The throttling quota has been exceeded.")

// Admin makes the changes of one request. Methods that accept a list return an error for each entry, nil on success.
//
// An entry can have a field Malformed, in which the front end passes an error of its protocol's syntax. That error is
// returned only to a client that has the permission, so that other clients learn nothing about the resource.
//
// The methods may be called concurrently. Those with a result refused return it if they refuse the whole request.
type Admin struct {
	s         *Session
	r         Request
	loggedAs  string // names the request in the lines for its changes
	*progress        // shared by all views of the request
}

type progress struct {
	isAdministrator atomic.Bool // see permitAdministrator
	administersTeam sync.Map    // the same for teams, by virtual host
	hasLogged       atomic.Bool
}

// Admin returns the administration for one request of the session's client.
func (s *Session) Admin(r Request) *Admin {
	r.DryRun = r.DryRun || s.dryRun
	return &Admin{s: s, r: r, loggedAs: r.Name, progress: new(progress)}
}

// OperatorAdmin is Session.Admin for the routes that a broker serves before it has a gateway. The result supports only
// Operate.
func OperatorAdmin(guard *auth.Guard, id auth.Identity, request string) *Admin {
	g := &Gateway{o: Options{Guard: guard, Lease: guard.AwaitLease}}
	s := &Session{g: g, client: Client{FrontEnd: HTTP, Identity: id}, traits: frontEnds[HTTP]}
	s.space = g.SpaceOf(id.Home())
	return s.Admin(Request{Name: request})
}

// DryRun returns a view of the request whose changes end after their validation.
func (a *Admin) DryRun() *Admin {
	view := *a
	view.r.DryRun = true
	return &view
}

// HasLogged reports whether a change of the request has written to the audit log.
func (a *Admin) HasLogged() bool { return a.hasLogged.Load() }

// LoggedAs returns a view of the request whose changes have another name in the audit log. Its denials do not.
func (a *Admin) LoggedAs(name string) *Admin {
	view := *a
	view.loggedAs = name
	return &view
}

// steps describe one kind of change, whose entries have the type T. Only commit and one of the first two are required.
type steps[T any] struct {
	// permitRequest authorizes the request as a whole, and permit authorizes one entry.
	permitRequest func() error
	permit        func(T) error
	// validate checks one entry, and validateAll then checks the remaining entries together. Neither changes anything.
	validate    func(T) error
	validateAll func([]T) []error
	// partitions returns how many partitions an entry creates or deletes.
	partitions func(T) int
	commit     func([]T) []error
	// commitsEmpty calls commit even for a request that has no entries.
	commitsEmpty bool
	// audit returns the lines for the audit log. It is called after commit, with the entries that have succeeded.
	audit func(done []T) []string
}

// administer makes changes. Their order of steps is the same for every kind and every front end: lease, permission,
// validation, quota, change and audit. An entry that fails one step skips the later ones.
//
// It returns an error for each entry. If the request as a whole is refused, that is also the second result.
func administer[T any](ctx context.Context, a *Admin, entries []T, k steps[T]) (errs []error, refused error) {
	b := batch[T]{entries: entries, errs: make([]error, len(entries))}

	// Check the permissions against current metadata.
	authorize := func() error {
		err := a.s.awaitPermissions(ctx)
		if err == nil && k.permitRequest != nil {
			err = k.permitRequest()
		}
		if err != nil {
			b.each(func(T) error { return err })
			return err
		}
		b.each(k.permit)
		return nil
	}
	if err := authorize(); err != nil {
		return b.errs, err
	}

	// Validate. A dry run has then passed every check that does not depend on the moment of the change.
	b.each(k.validate)
	b.together(k.validateAll)
	if a.r.DryRun {
		return b.errs, nil
	}

	// Charge the quota. The pause can be long, so check the permissions again after it.
	mayHavePaused := false
	if k.partitions != nil && !a.r.Forwarded {
		b.each(func(entry T) error {
			count := k.partitions(entry)
			mayHavePaused = mayHavePaused || (count > 0 && a.r.Quota == nil)
			return a.charge(ctx, count)
		})
	}
	if mayHavePaused {
		if err := authorize(); err != nil {
			return b.errs, err
		}
	}

	// Make the changes, and log those that were made.
	if len(entries) == 0 && k.commitsEmpty {
		k.commit(nil)
	}
	if b.together(k.commit) && k.audit != nil && !a.r.Forwarded {
		done, _ := b.pending()
		for _, line := range k.audit(done) {
			a.s.g.o.Guard.Changed(a.s.client.Identity, a.loggedAs, line)
			a.hasLogged.Store(true)
		}
	}
	return b.errs, nil
}

// administerOne is administer for a single entry.
func administerOne[T any](ctx context.Context, a *Admin, entry T, k steps[T]) error {
	errs, _ := administer(ctx, a, []T{entry}, k)
	return errs[0]
}

// charge counts partitions against controller_mutation_rate.
func (a *Admin) charge(ctx context.Context, partitions int) error {
	switch {
	case a.r.Quota == nil:
		return a.s.awaitChangeQuota(ctx, partitions)
	case partitions > 0 && !a.r.Quota.Take(partitions):
		return ErrOverChangeQuota
	}
	return nil
}

// authorize refuses unless the client has all the permissions.
func (a *Admin) authorize(rights ...auth.Right) error {
	if err := a.s.Authorize(a.r.Name, rights...); err != nil {
		return err
	}
	return a.checkOwnTopics(rights)
}

// isChecked reports whether any rule restricts the client. If not, costly checks of permissions can be skipped.
func (a *Admin) isChecked() bool { return a.s.g.o.Guard.Checks(a.s.client.Identity) }

// alterCluster is the permission of an administrator.
var alterCluster = auth.OnCluster(kmsg.ACLOperationAlter)

func onTopic(op kmsg.ACLOperation, name string) auth.Right {
	return auth.Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: name}
}

func onGroup(op kmsg.ACLOperation, name string) auth.Right {
	return auth.Right{Operation: op, Type: kmsg.ACLResourceTypeGroup, Name: name}
}

// refuse returns an error of the validation, which has one of Kafka's codes like those of package cluster.
func refuse(code *kerr.Error, format string, args ...any) error {
	return &meta.Error{Code: code.Code, Message: fmt.Sprintf(format, args...)}
}

// batch holds the entries of a request, with the error of each entry that has failed.
type batch[T any] struct {
	entries []T
	errs    []error
}

// each runs a step, which may be nil, for each entry that has not failed.
func (b batch[T]) each(step func(T) error) {
	for i, entry := range b.entries {
		if step != nil && b.errs[i] == nil {
			b.errs[i] = step(entry)
		}
	}
}

// together runs a step, which may be nil, once for all entries that have not failed. It reports whether it did.
func (b batch[T]) together(step func([]T) []error) bool {
	if step == nil {
		return false
	}
	entries, at := b.pending()
	if len(entries) == 0 {
		return false
	}

	for i, err := range step(entries) {
		b.errs[at[i]] = err
	}
	return true
}

// pending returns the entries that have not failed, and their indexes.
func (b batch[T]) pending() (entries []T, at []int) {
	for i, entry := range b.entries {
		if b.errs[i] == nil {
			entries = append(entries, entry)
			at = append(at, i)
		}
	}
	return entries, at
}

// atomically adapts a step whose entries succeed or fail together.
func atomically[T any](step func([]T) error) func([]T) []error {
	return func(entries []T) []error { return slices.Repeat([]error{step(entries)}, len(entries)) }
}

// oneByOne adapts a step that handles one entry at a time.
func oneByOne[T any](step func(T) error) func([]T) []error {
	return func(entries []T) []error { return mapped(entries, step) }
}

func mapped[T, U any](list []T, f func(T) U) []U {
	out := make([]U, len(list))
	for i, entry := range list {
		out[i] = f(entry)
	}
	return out
}
