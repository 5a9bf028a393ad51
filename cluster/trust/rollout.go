package trust

import (
	"context"
	"crypto/hpke"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// A generation of credentials is introduced in the three steps of meta.CredentialStep. Each broker takes the step that
// the metadata shows. One broker, the driver, asks all others, and proposes the next step once each has completed the
// present one. If two brokers believe that they are the driver, meta.AdvanceCredentials lets only one succeed.
//
// The driver sends a credential to the address of each registered broker. No call returns one, so a process that can
// merely connect gets nothing.

const (
	stepTimeout = 5 * time.Second // for the calls and the proposal of one step
	// The pause between two attempts at a step doubles from minPause to maxPause.
	minPause = 20 * time.Millisecond
	maxPause = 2 * time.Second
)

// Metadata is the part of the cluster's metadata that a Rollout uses.
type Metadata interface {
	Image() *meta.Image
	ClusterID() string
	Changed() <-chan struct{}
	AwaitVersion(ctx context.Context, version uint64) error
	Propose(ctx context.Context, limit time.Duration, c meta.Command) error
}

// Env connects a Rollout to its broker.
type Env struct {
	Self        int32
	Incarnation uint64
	Metadata    Metadata
	Peers       calls.Caller
	// Review replaces the connections that use other credentials than the Keeper's, and reports whether there was none.
	Review func() bool
	// Opens is set if this broker was started to open its cluster, which then needs no new credentials.
	Opens bool
	// Announce publishes the broker's stage. It may block.
	Announce func(stage string)
}

// Rollout moves a broker, together with its cluster, to the credentials that the metadata names.
type Rollout struct {
	Env
	keeper  *Keeper
	private func() (hpke.PrivateKey, error) // for offers to this process
	waiting atomic.Pointer[string]
}

// report is a broker's answer to the driver.
type report struct {
	Incarnation uint64              `json:"incarnation"`
	PublicKey   []byte              `json:"public_key"`
	Held        []string            `json:"held"` // the fingerprints of the credentials that the broker has
	Plan        meta.CredentialPlan `json:"plan"` // the last step that it has completed
	// Named is the value of balsa.cluster.security, if that keeps the broker from taking the step.
	Named string `json:"named,omitempty"`
}

// offer gives a broker a credential.
type offer struct {
	Generation uint64 `json:"generation"`
	Sealed     []byte `json:"sealed"`
}

var (
	// The argument of methodReport is the version of the driver's metadata.
	methodReport = calls.Method[uint64, report]{Kind: wire.KindCredentialReport, Envelope: calls.Plain}
	methodOffer  = calls.Method[offer, struct{}]{Kind: wire.KindCredentialOffer, Envelope: calls.Plain}
)

// NewRollout returns a Rollout whose Env must be set before it runs or answers calls.
func NewRollout(k *Keeper) *Rollout {
	return &Rollout{keeper: k, private: sync.OnceValues(newPrivateKey)}
}

// Serve makes the broker answer the driver.
func (r *Rollout) Serve(receiver calls.Receiver) {
	calls.Serve(receiver, methodReport.Handler(r.report), methodOffer.Handler(r.accept))
}

// Run follows the metadata, and drives the plan when it is this broker's turn, until ctx ends.
func (r *Rollout) Run(ctx context.Context) {
	pause := minPause
	var last meta.CredentialPlan
	var since time.Time // when the plan last changed
	for logged := ""; ctx.Err() == nil; {
		changed := r.Metadata.Changed()
		img := r.Metadata.Image()
		err := r.follow(img)
		r.Announce(r.keeper.Stage())
		plan, due := r.due(img)
		if plan != last {
			last, since = plan, time.Now()
			pause = minPause
		}
		if err == nil && due {
			err = r.drive(ctx, img, plan)
		}

		// A step normally fails a few times while connections are replaced, so only a lasting problem is logged.
		reason := ""
		if err != nil {
			reason = err.Error()
		}
		r.waiting.Store(&reason)
		if reason != "" && reason != logged && time.Since(since) > 2*stepTimeout && ctx.Err() == nil {
			logged = reason
			r.keeper.log.Warn("The brokers cannot complete the change of their credentials", "reason", reason)
		}

		if err != nil || due {
			r.awaitStep(ctx, img.Credentials, pause)
			pause = min(2*pause, maxPause)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// awaitStep waits until the metadata shows another plan than the given one, but at most for the pause.
func (r *Rollout) awaitStep(ctx context.Context, from meta.CredentialPlan, pause time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	for changed := r.Metadata.Changed(); r.Metadata.Image().Credentials == from; changed = r.Metadata.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// follow takes the step that an image shows.
func (r *Rollout) follow(img *meta.Image) error {
	k := r.keeper
	if k.own || img.ClusterID != r.Metadata.ClusterID() || !img.Credentials.After(k.view.Load().Plan) {
		return nil
	}
	taken := false
	err := k.change(func(s state) (state, bool) {
		s, taken = s.following(img.Credentials)
		return s, taken
	})
	if err == nil && taken {
		r.Review()
		if img.Credentials.Step == meta.StepRequire {
			k.log.Info("Other brokers must present the cluster's credentials", "generation", img.Credentials.Generation)
		}
	}
	return err
}

// due returns the step that the cluster is taking, and false if there is none or this broker takes no part.
func (r *Rollout) due(img *meta.Image) (meta.CredentialPlan, bool) {
	plan := img.Credentials
	if img.Feature(meta.FeatureBalsa) < meta.ClosedLevel || img.Brokers[r.Self] == nil || r.declines(img) {
		return plan, false
	}
	if plan.Generation > 0 {
		return plan, plan.Step != meta.StepRequire
	}

	// The first generation needs no command to begin. A single broker that was closed from its start has no work.
	if len(img.Brokers) == 1 && r.keeper.Stage() == api.SecurityRequire {
		return plan, false
	}
	security := img.Security()
	closed := security.Closed && !r.Opens
	wanted := closed || security.Logins != meta.LoginsAsConfigured || r.keeper.Stage() != api.SecurityPlain
	return meta.CredentialPlan{Generation: 1, Step: meta.StepDistribute}, wanted
}

// declines reports whether the operator's value of balsa.cluster.security keeps the broker from taking credentials.
func (r *Rollout) declines(img *meta.Image) bool {
	k := r.keeper
	namedOpen := k.o.Config.NamedClusterSecurity() == api.SecurityPlain && k.Stage() == api.SecurityPlain
	return k.own || (namedOpen && img.Security().Logins == meta.LoginsAsConfigured)
}

// report answers the driver, once this broker has the driver's metadata.
func (r *Rollout) report(ctx context.Context, version uint64) (report, error) {
	if err := r.Metadata.AwaitVersion(ctx, version); err != nil {
		return report{}, err
	}
	img := r.Metadata.Image()
	if err := r.follow(img); err != nil {
		return report{}, err
	}
	private, err := r.private()
	if err != nil {
		return report{}, err
	}

	v := r.keeper.view.Load()
	out := report{Incarnation: r.Incarnation, PublicKey: private.PublicKey().Bytes()}
	for _, k := range v.Keys {
		out.Held = append(out.Held, k.fingerprint())
	}
	if r.Review() {
		out.Plan = v.Plan
	}
	if r.declines(img) || (v.sends() && r.keeper.Presented() == "") {
		out.Named = r.keeper.o.Config.NamedClusterSecurity()
	}
	return out, nil
}

// accept stores a credential that the driver offers. It is durable on return.
func (r *Rollout) accept(_ context.Context, o offer) (none struct{}, err error) {
	img := r.Metadata.Image()
	plan, due := r.due(img)
	if !due || plan.Step != meta.StepDistribute || plan.Generation != o.Generation || r.Metadata.ClusterID() == "" {
		return none, errors.New("it does not expect a new credential")
	}
	private, err := r.private()
	if err != nil {
		return none, err
	}
	c, err := unseal(private, o.Sealed)
	if err != nil {
		return none, err
	}
	var refusal error
	err = r.keeper.change(func(s state) (state, bool) {
		if s.Plan.After(plan) { // the offer was overtaken
			return s, false
		}
		s, refusal = s.accepting(c, o.Generation)
		return s, refusal == nil
	})
	return none, errors.Join(err, refusal)
}

// drive asks all brokers, and returns what keeps them from the next step. If this broker is the driver and nothing
// does, it proposes that step.
func (r *Rollout) drive(ctx context.Context, img *meta.Image, plan meta.CredentialPlan) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	ids := slices.Sorted(maps.Keys(img.Brokers))
	reports := methodReport.CallAll(ctx, r.Peers, ids, img.Version)
	next := meta.AdvanceCredentials{From: img.Credentials, To: plan}
	for _, o := range reports {
		switch {
		case o.Err != nil:
			return fmt.Errorf("broker %d does not answer; start it, or decommission it", o.Node)
		case o.Result.Named != "":
			return fmt.Errorf("broker %d has balsa.cluster.security=%s; restart it without that setting",
				o.Node, o.Result.Named)
		case plan.Step == meta.StepSend && o.Result.Plan != plan:
			return fmt.Errorf("broker %d does not present the new credential yet", o.Node)
		}
		next.Ready = append(next.Ready, o.Result.Incarnation)
	}

	// The driver is the first broker that has a credential, so that a shared secret is preferred to a random one.
	driver := slices.IndexFunc(reports, func(o calls.Outcome[report]) bool { return len(o.Result.Held) > 0 })
	if ids[max(driver, 0)] != r.Self {
		return nil
	}
	if plan.Step == meta.StepDistribute {
		var err error
		if next.To.Key, err = r.distribute(ctx, plan.Generation, reports); err != nil {
			return err
		}
	}
	next.To.Step++
	return r.Metadata.Propose(ctx, stepTimeout, next)
}

// distribute gives every broker the credential of a generation, and returns its fingerprint.
func (r *Rollout) distribute(ctx context.Context, generation uint64, reports []calls.Outcome[report]) (string, error) {
	// Continue with the credential of an earlier attempt.
	c := newCredential()
	keys := r.keeper.view.Load().Keys
	switch at := slices.IndexFunc(keys, func(k key) bool { return k.Offered == generation }); {
	case len(keys) > 0 && generation == 1:
		c = keys[0].credential
	case at >= 0:
		c = keys[at].credential
	case len(keys) > 0:
		c.Root = keys[0].Root
	}

	// A broker that has the credential gets it again, because only the offer moves it to the stage accept.
	for _, o := range reports {
		sealed, err := c.seal(o.Result.PublicKey)
		if err == nil {
			_, err = methodOffer.Call(ctx, r.Peers, o.Node, offer{Generation: generation, Sealed: sealed})
		}
		if err != nil {
			return "", fmt.Errorf("broker %d has not stored the new credential: %w", o.Node, err)
		}
	}
	return c.fingerprint(), nil
}

// Rotate begins a new generation, which only the brokers that are registered from now on receive.
func (r *Rollout) Rotate(ctx context.Context) (api.BrokerCredentials, error) {
	img := r.Metadata.Image()
	if r.keeper.own || r.keeper.Presented() == "" {
		return api.BrokerCredentials{}, ErrNoCredentials
	}
	if err := img.NeedsLevel(meta.ClosedLevel, "New broker credentials"); err != nil {
		return api.BrokerCredentials{}, err
	}

	// The first generation may be the shared secret, even if the metadata does not show it yet.
	from := img.Credentials
	to := meta.CredentialPlan{Generation: max(from.Generation, 1) + 1, Step: meta.StepDistribute, Key: from.Key}
	err := r.Metadata.Propose(ctx, 2*stepTimeout, meta.AdvanceCredentials{From: from, To: to})
	return api.BrokerCredentials{Generation: to.Generation}, err
}

// Waiting says what keeps the cluster from its next step, or is empty.
func (r *Rollout) Waiting() string {
	if reason := r.waiting.Load(); reason != nil {
		return *reason
	}
	return ""
}

// Status describes the newest generation. It is complete once every broker has confirmed its last step.
func (r *Rollout) Status(ctx context.Context) api.BrokerCredentials {
	img := r.Metadata.Image()
	status := api.BrokerCredentials{Generation: img.Credentials.Generation, Waiting: r.Waiting()}
	if img.Credentials.Step != meta.StepRequire {
		return status
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, o := range methodReport.CallAll(ctx, r.Peers, slices.Sorted(maps.Keys(img.Brokers)), img.Version) {
		if o.Err != nil || o.Result.Plan != img.Credentials {
			status.Waiting = fmt.Sprintf("broker %d has not confirmed that it refuses earlier credentials", o.Node)
			return status
		}
	}
	status.Complete = true
	return status
}
