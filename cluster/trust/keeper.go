package trust

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/refusals"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const secretSetting = config.ClusterSecretSetting

// Options of Open. All fields are required.
type Options struct {
	Config  *config.Broker // the static settings
	FS      vfs.FS
	DataDir string
	Logger  *slog.Logger
	// DialToken opens the stream to a gossip address on which a token is presented.
	DialToken func(address string, timeout time.Duration) (net.Conn, error)
}

// Keeper holds the credentials of one broker, which may have none yet. It is safe for concurrent use.
type Keeper struct {
	o   Options
	log *slog.Logger
	// own is true if the operator's certificates protect the traffic between brokers. The Keeper then does not.
	own bool
	// fixed is the stage that the operator has named beside a secret, or empty.
	fixed   string
	unsaved bool // Open has made a state that the data directory lacks

	view          atomic.Pointer[view]
	changing      chan struct{} // a lock that orders the changes of view, and is held while the file is written
	forBrokers    issuer
	forClients    issuer
	refusedTokens refusals.List
}

// view is a state with all that is derived from it. It is immutable.
type view struct {
	state
	presented   string             // the fingerprint of Keys[0] if the broker presents it
	gossip      [][]byte           // for each of Keys
	authorities []*certs.Authority // of the cluster port, for each of Keys
	pool        *x509.CertPool     // of authorities
	clients     *certs.Authority   // nil without keys
}

// ErrCredentialNeeded means that a new broker requires a login from clients, but could not tell peers from strangers.
var ErrCredentialNeeded = errors.New("this new broker requires a login from clients, so brokers must prove that " +
	"they belong to the cluster, too. Give all brokers the same secret (`openssl rand -base64 32`), or this broker " +
	"a token from `balsa cluster token`, in a file that --secure or " + secretSetting + " names. With your own " +
	"certificates, set balsa.cluster.security=require. To let anybody who reaches the cluster port join and read " +
	"everything, set balsa.cluster.security=plaintext")

// SourceError is a problem with the file that balsa.cluster.secret.location names, or with the token in it.
type SourceError struct {
	File string
	Err  error
}

func (e *SourceError) Error() string { return fmt.Sprintf("%s=%s: %v", secretSetting, e.File, e.Err) }
func (e *SourceError) Unwrap() error { return e.Err }

// Open finds the credentials of a starting broker. With a join token, it waits until a broker of the cluster answers.
// It writes nothing, so the data directory need not be locked yet.
func Open(ctx context.Context, o Options) (*Keeper, error) {
	k := &Keeper{o: o, log: o.Logger, own: o.Config.OwnBrokerCredentials(), changing: make(chan struct{}, 1)}
	if named := o.Config.NamedClusterSecurity(); named != api.SecurityPlain {
		k.fixed = named
	}
	s, err := loadState(o.FS, o.DataDir)
	if err != nil {
		return nil, err
	}
	if len(s.Keys) > 0 || o.Config.ClusterSecret() != "" || o.Config.RequiresLogin() {
		if s, err = k.firstState(ctx, s); err != nil {
			return nil, err
		}
	}
	v, err := viewOf(s)
	k.view.Store(v)
	return k, err
}

// firstState decides between the stored state and the settings.
func (k *Keeper) firstState(ctx context.Context, stored state) (state, error) {
	b := k.o.Config
	identity, err := datadir.Read(k.o.FS, k.o.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return stored, err
	}
	member := identity.ClusterID != ""

	// A member's credentials are newer than any file. Before it has joined, the operator can still correct the file.
	switch {
	case member && len(stored.Keys) > 0:
		return stored, nil
	case b.ClusterSecret() != "":
		s, err := k.stateFromFile(ctx, stored, member)
		if err != nil {
			return s, &SourceError{File: b.ClusterSecret(), Err: err}
		}
		return s, nil
	case member || !b.RequiresLogin() || b.NamedClusterSecurity() != "":
		return stored, nil
	case b.BootstrapExpect() != 1 || len(b.Join()) > 0:
		return stored, ErrCredentialNeeded
	case len(stored.Keys) > 0: // the first start was interrupted
		return stored, nil
	}
	k.unsaved = true
	return state{Stage: api.SecurityRequire, Keys: []key{{credential: newCredential()}}}, nil
}

// stateFromFile derives the credential from a shared secret, or fetches it with a token.
func (k *Keeper) stateFromFile(ctx context.Context, stored state, member bool) (s state, err error) {
	from, err := readSource(k.o.Config.ClusterSecret())
	if err != nil {
		return s, err
	}
	var c credential
	s.Stage = api.SecurityRequire
	switch {
	case from.token == nil:
		c, err = credentialOf(from.shared)
		if k.o.Config.NamedClusterSecurity() == api.SecurityPlain {
			s.Stage = api.SecurityPlain
		} else if member { // its peers may still send plaintext
			s.Stage = api.SecurityAccept
		}
	case bytes.Equal(from.token.id, stored.Token):
		return stored, nil
	default:
		s.Token = from.token.id
		c, err = from.token.redeem(ctx, &k.o)
	}
	s.Keys = []key{{credential: c}}
	k.unsaved = true
	return s, err
}

func viewOf(s state) (*view, error) {
	v := &view{state: s, pool: x509.NewCertPool()}
	if len(s.Keys) == 0 {
		return v, nil
	}
	for _, k := range s.Keys {
		a, err := certs.DeriveAuthority("Balsa brokers", derive(k.Secret, "broker CA"))
		if err != nil {
			return nil, err
		}
		v.authorities = append(v.authorities, a)
		v.pool.AddCert(a.Certificate)
		v.gossip = append(v.gossip, derive(k.Secret, "gossip"))
	}
	v.presented = s.Keys[0].fingerprint()
	var err error
	v.clients, err = certs.DeriveAuthority("Balsa CA", derive(s.Keys[0].Root, "client CA"))
	return v, err
}

// Save stores the credentials that Open has derived, fetched or created. The data directory must be locked.
func (k *Keeper) Save() error {
	if !k.unsaved {
		return nil
	}
	return k.view.Load().save(k.o.FS, k.o.DataDir)
}

// change stores the result of f and then puts it into effect, unless f returns false.
func (k *Keeper) change(f func(state) (state, bool)) error {
	k.changing <- struct{}{}
	defer func() { <-k.changing }()
	next, changed := f(k.view.Load().state)
	if !changed {
		return nil
	}
	v, err := viewOf(next)
	if err != nil {
		return err
	}
	if err := next.save(k.o.FS, k.o.DataDir); err != nil {
		return err
	}
	k.view.Store(v)
	return nil
}

// Stage returns how the broker protects its traffic with other brokers now, as a value of balsa.cluster.security.
func (k *Keeper) Stage() string { return k.stageOf(k.view.Load()) }

func (k *Keeper) stageOf(v *view) string {
	if k.fixed != "" {
		return k.fixed
	}
	return v.Stage
}

// Automatic reports whether the broker has credentials, and takes its stage from the cluster.
func (k *Keeper) Automatic() bool { return k.fixed == "" && k.Stage() != api.SecurityPlain }

// GossipKeys returns the keys of gossip, of which the first encrypts, and the stage. There are none in plaintext.
func (k *Keeper) GossipKeys() (keys [][]byte, stage string) {
	v := k.view.Load()
	if stage = k.stageOf(v); stage == api.SecurityPlain {
		return nil, stage
	}
	return v.gossip, stage
}

// FirstPassword returns the password that the administrator of a cluster with a shared secret has at first. Every
// broker can compute it. It is empty if the broker has no credentials.
func (k *Keeper) FirstPassword() string {
	if v := k.view.Load(); len(v.Keys) > 0 {
		return v.Keys[0].firstPassword()
	}
	return ""
}

// JoinedWithToken reports whether the broker has fetched its credentials with a token.
func (k *Keeper) JoinedWithToken() bool { return k.view.Load().Token != nil }
