package trust

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	stateFormat   = 1
	maxStateBytes = 64 << 10
	maxKeys       = 16 // decrypting gossip may try each
)

// stages lists the values of state.Stage in the order in which a broker passes them.
var stages = []string{api.SecurityPlain, api.SecurityAccept, api.SecuritySend, api.SecurityRequire}

func reaches(stage, least string) bool {
	return slices.Index(stages, stage) >= slices.Index(stages, least)
}

// state is the content of datadir.SecretsFile. Its methods return changed copies.
type state struct {
	Format int    `json:"format"`
	Stage  string `json:"stage"`
	// Keys are accepted from other brokers. The first is the one that this broker presents.
	Keys []key `json:"keys"`
	// Plan is the latest step that this broker has taken. After a restart, the metadata may show earlier ones again.
	Plan meta.CredentialPlan `json:"plan"`
	// Token is the ID of the token with which the broker has joined, if any.
	Token []byte `json:"token,omitempty"`
}

// key is a credential that a broker holds.
type key struct {
	credential
	// Offered is the generation for which the credential was offered. It is 0 once brokers may present the credential.
	Offered uint64 `json:"offered,omitempty"`
}

func (s state) sends() bool { return reaches(s.Stage, api.SecuritySend) }

func (s state) index(fingerprint string) int {
	return slices.IndexFunc(s.Keys, func(k key) bool { return k.fingerprint() == fingerprint })
}

// raised returns the state at a stage, unless it is further already.
func (s state) raised(stage string) state {
	if !reaches(s.Stage, stage) {
		s.Stage = stage
	}
	return s
}

// accepting returns the state with a credential that was offered for a generation.
func (s state) accepting(c credential, generation uint64) (state, error) {
	if s.index(c.fingerprint()) < 0 {
		if len(s.Keys) >= maxKeys {
			return s, errors.New("too many credentials have been offered; run `balsa cluster rotate-secret`")
		}
		s.Keys = append(slices.Clone(s.Keys), key{credential: c, Offered: generation})
	}
	return s.raised(api.SecurityAccept), nil
}

// following returns the state after a step of the plan. The result ok is false if the broker has taken the step before,
// or lacks its credential, as when it reads the history of a cluster that it has just joined.
func (s state) following(p meta.CredentialPlan) (_ state, ok bool) {
	at := s.index(p.Key)
	if !p.After(s.Plan) || len(s.Keys) == 0 || (at < 0 && p.Key != "") {
		return s, false
	}
	s.Plan = p
	s.Keys = slices.Clone(s.Keys)

	// Present the chosen credential.
	if at >= 0 {
		chosen := key{credential: s.Keys[at].credential}
		s.Keys = slices.Insert(slices.Delete(s.Keys, at, at+1), 0, chosen)
		s = s.raised(api.SecuritySend)
	}

	// An offer for an earlier generation can no longer be chosen. The first key stays, because it holds the root.
	abandoned := func(k key) bool { return k.Offered != 0 && k.Offered < p.Generation }
	s.Keys = append(s.Keys[:1], slices.DeleteFunc(s.Keys[1:], abandoned)...)
	if p.Step == meta.StepRequire {
		s.Keys = s.Keys[:1]
		s = s.raised(api.SecurityRequire)
	}
	return s, true
}

// loadState reads the state of a data directory. It has no keys if there is no file.
func loadState(fsys vfs.FS, dir string) (state, error) {
	name := filepath.Join(dir, datadir.SecretsFile)
	content, err := vfs.ReadFile(fsys, name, maxStateBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return state{Stage: api.SecurityPlain}, nil
	}
	if err != nil {
		return state{}, err
	}
	var s state
	invalid := func(k key) bool { return !k.valid() }
	if json.Unmarshal(content, &s) != nil || s.Format != stateFormat || !slices.Contains(stages, s.Stage) ||
		len(s.Keys) == 0 || slices.ContainsFunc(s.Keys, invalid) {
		return state{}, fmt.Errorf("%s is damaged, or from a newer version. Delete it, and start the broker with the "+
			"cluster's secret or a join token in %s", name, secretSetting)
	}
	return s, nil
}

// save is durable on return.
func (s state) save(fsys vfs.FS, dir string) error {
	s.Format = stateFormat
	content, err := json.MarshalIndent(s, "", "  ")
	if err == nil {
		err = vfs.WriteSecret(fsys, dir, filepath.Join(dir, datadir.SecretsFile), append(content, '\n'))
	}
	if err != nil {
		return fmt.Errorf("storing the broker's credentials: %w", err)
	}
	return nil
}
