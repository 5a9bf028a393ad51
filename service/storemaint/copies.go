package storemaint

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Brokers that start from copied disks have the cluster's ID, and would delete the objects that only the original knows
// (safety rule T16). To notice them, the controller commits a random token as a runtime parameter, and then stores it
// as an object. A stored token that the metadata lacks is therefore from another history of the cluster.

const (
	tokenPrefix = "tokens/" // of the parameters, and of the objects below the cluster's ID
	// tokenLifetime makes a copy outdated before the objects that it does not know are old enough to be deleted.
	tokenLifetime = remote.Grace / 2
	// maxTokens is how many tokens the metadata keeps. Older ones are ignored.
	maxTokens = 64
)

// tokenFormat matches a sequence number and a random number, so tokens sort by their age.
var tokenFormat = regexp.MustCompile(`^[0-9]{12}-[0-9a-f]{16}$`)

var errCopied = errors.New("nothing was deleted, because a copy of this cluster has used the store")

// tokenState is a controller's part in the detection of copies.
type tokenState struct {
	foreign atomic.Pointer[[]string] // the tokens of copies, as of the last check

	mu     iolock.Mutex // serializes the checks, and guards the fields below
	own    string       // the last token that this process has committed
	issued time.Time
}

func tokenParameter(token, value string) meta.Parameter {
	key := meta.ParameterKey{Component: markerCreated.Component, Name: tokenPrefix + token}
	return meta.Parameter{ParameterKey: key, Value: value}
}

func (k *Service) tokenName(token string) string {
	return k.store.ClusterID() + "/" + tokenPrefix + token
}

// readTokens returns the sorted tokens of the store and of the metadata. It reads the metadata last, so it has every
// stored token of this cluster's own controllers.
func (k *Service) readTokens(ctx context.Context) (stored, known []string, _ error) {
	stored, err := k.store.Names(ctx, k.tokenName(""))
	if err != nil {
		return nil, nil, err
	}
	stored = slices.DeleteFunc(stored, func(token string) bool { return !tokenFormat.MatchString(token) })
	if known = knownTokens(k.node.Image()); len(foreignTokens(stored, known)) == 0 {
		return stored, known, nil
	}
	ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
	defer cancel()
	img, err := k.node.Metadata.LatestImage(ctx)
	if err != nil {
		return nil, nil, err
	}
	return stored, knownTokens(img), nil
}

func knownTokens(img *meta.Image) (known []string) {
	for _, p := range img.Parameters.Of(markerCreated.Component) {
		if token, ok := strings.CutPrefix(p.Name, tokenPrefix); ok {
			known = append(known, token)
		}
	}
	return known
}

func foreignTokens(stored, known []string) []string {
	return slices.DeleteFunc(slices.Clone(stored), func(token string) bool {
		return slices.Contains(known, token) || (len(known) >= maxTokens && token < known[0])
	})
}

// checkForCopies returns errCopied if another history of the cluster has used the store. It also makes sure that the
// newest token is this controller's, so that the other side notices too. It returns the tokens that can be deleted.
func (k *Service) checkForCopies(ctx context.Context) (obsolete []string, _ error) {
	t := &k.tokens
	t.mu.Lock()
	defer t.mu.Unlock()
	stored, known, err := k.readTokens(ctx)
	if err != nil {
		return nil, err
	}
	foreign := foreignTokens(stored, known)
	if was := t.foreign.Swap(&foreign); len(foreign) > 0 && (was == nil || len(*was) == 0) {
		k.o.Logger.Error("a copy of this cluster has used the object store, so no objects are deleted")
	}
	newest := slices.Max(slices.Concat(stored, known, []string{t.own}))
	if t.own != newest || time.Since(t.issued) >= tokenLifetime {
		digits, _, _ := strings.Cut(newest, "-")
		sequence, _ := strconv.ParseInt(digits, 10, 64) // 0 if there is no token yet
		token := fmt.Sprintf("%012d-%016x", sequence+1, remote.Random())
		if err := k.commitTokens(ctx, known, token); err != nil {
			return nil, err
		}
		t.own, t.issued = token, time.Now()
	}
	if !slices.Contains(stored, t.own) {
		if err := k.store.Put(ctx, k.tokenName(t.own), remote.Bytes([]byte(t.own))); err != nil {
			return nil, err
		}
	}
	if len(foreign) > 0 {
		return nil, errCopied
	}
	return slices.DeleteFunc(stored, func(token string) bool { return token == t.own }), nil
}

// copied reports whether the last check has found a copy, and forgetCopies has not run since.
func (k *Service) copied() bool {
	foreign := k.tokens.foreign.Load()
	return foreign != nil && k.isController() && len(foreignTokens(*foreign, knownTokens(k.node.Image()))) > 0
}

// commitTokens adds tokens to the known ones, and forgets the oldest.
func (k *Service) commitTokens(ctx context.Context, known []string, added ...string) error {
	all := slices.Sorted(slices.Values(slices.Concat(known, added)))
	var changes []meta.Parameter
	for i, token := range all {
		switch kept, had := i >= len(all)-maxTokens, slices.Contains(known, token); {
		case kept && !had:
			changes = append(changes, tokenParameter(token, "true"))
		case had && !kept:
			changes = append(changes, tokenParameter(token, ""))
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return k.node.Metadata.Propose(ctx, controllerTimeout, meta.SetParameters{Changes: changes})
}

// forgetCopies accepts the tokens that copies have left. A copy that is still running stores a new one.
func (k *Service) forgetCopies(ctx context.Context) error {
	stored, known, err := k.readTokens(ctx)
	if err != nil {
		return err
	}
	return k.commitTokens(ctx, known, foreignTokens(stored, known)...)
}

func (k *Service) deleteTokens(ctx context.Context, tokens []string) {
	for _, token := range tokens {
		if k.store.Delete(ctx, k.tokenName(token)) != nil {
			return // the next sweep tries again
		}
	}
}
