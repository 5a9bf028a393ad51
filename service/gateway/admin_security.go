package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// This file has the changes of ACLs, users and quotas.

// aclsInLine is the number of ACLs in a line of the audit log. Logging 100,000 lines would take longer than the change.
const aclsInLine = 50

// NewACL is an ACL to add.
type NewACL struct {
	meta.ACL
	Malformed error
}

// AddACLs adds the valid ACLs in one change.
func (a *Admin) AddACLs(ctx context.Context, acls []NewACL) (errs []error, refused error) {
	o := &a.s.g.o
	rules := func(acls []NewACL) []meta.ACL { return mapped(acls, func(n NewACL) meta.ACL { return n.ACL }) }
	return administer(ctx, a, acls, steps[NewACL]{
		permitRequest: a.permitTeamAdministrator,
		permit:        func(n NewACL) error { return a.permitEntryOf(n.Team()) },
		validate:      func(n NewACL) error { return cmp.Or(n.Malformed, admin.CheckNewACL(o.Image(), n.ACL)) },
		commit:        atomically(func(acls []NewACL) error { return o.Cluster.ChangeACLs(ctx, nil, rules(acls)) }),
		audit:         func(done []NewACL) []string { return aclLines("added", rules(done)) },
	})
}

// ReplaceACLs removes ACLs and adds others. If one of the new ones is invalid, nothing changes.
func (a *Admin) ReplaceACLs(ctx context.Context, remove, add []meta.ACL) error {
	o := &a.s.g.o
	check := func(acl meta.ACL) error { return admin.CheckNewACL(o.Image(), acl) }
	permit := func() error {
		for _, acl := range slices.Concat(remove, add) {
			if err := a.permitEntryOf(acl.Team()); err != nil {
				return err
			}
		}
		return a.permitTeamAdministrator()
	}
	return a.makeSingle(ctx, permit, single{
		validate: func() error { return cmp.Or(mapped(add, check)...) },
		commit:   func() error { return o.Cluster.ChangeACLs(ctx, remove, add) },
		audit:    slices.Concat(aclLines("removed", remove), aclLines("added", add)),
	})
}

func aclLines(did string, acls []meta.ACL) (lines []string) {
	for some := range slices.Chunk(acls, aclsInLine) {
		lines = append(lines, did+" "+strings.Join(mapped(some, meta.ACL.String), "; "))
	}
	return lines
}

// Rotation keeps the old password of a user valid for a period.
type Rotation struct {
	Period    time.Duration
	Malformed error
}

// ChangeCredentials sets and removes credentials in one change. A user who has an invalid change keeps all credentials.
// Without a rotation, one that is in progress ends. The first user of a closed cluster becomes its administrator.
func (a *Admin) ChangeCredentials(
	ctx context.Context, changes []meta.UserChange, rotation *Rotation,
) (errs []error, refused error) {
	o := &a.s.g.o
	var kept []string // the audit line for an old password that stays valid
	return administer(ctx, a, changes, steps[meta.UserChange]{
		permitRequest: a.permitTeamAdministrator,
		permit:        func(c meta.UserChange) error { return a.permitEntryOf(meta.QualifierOf(c.Name)) },
		validateAll:   func(changes []meta.UserChange) []error { return admin.CheckUserChanges(o.Image(), changes) },
		commit: atomically(func(changes []meta.UserChange) (err error) {
			if rotation == nil {
				err = a.s.g.endRotations(ctx, changes)
			} else {
				kept, err = a.s.g.beginRotation(ctx, changes, *rotation)
			}
			if err != nil {
				return err
			}
			return o.Cluster.CreateUsers(ctx, changes, a.s.client.Identity.Operator)
		}),
		audit: func(done []meta.UserChange) []string { return append(kept, mapped(done, describeCredential)...) },
	})
}

func describeCredential(c meta.UserChange) string {
	did := "set"
	if c.Credential == nil {
		did = "removed"
	}
	return fmt.Sprintf("%s %s of user %s", did, auth.MechanismName(c.Mechanism), c.Name)
}

// endRotations forgets the old passwords of the users whose credentials change.
func (g *Gateway) endRotations(ctx context.Context, changes []meta.UserChange) error {
	img := g.o.Image()
	var ended []meta.Parameter
	for _, c := range changes {
		if key := meta.OldPasswordKey(c.Name); img.Parameters.Get(key) != "" {
			ended = append(ended, meta.Parameter{ParameterKey: key})
		}
	}
	if len(ended) == 0 {
		return nil
	}
	return g.o.Cluster.SetParameters(ctx, ended...)
}

// beginRotation stores the password that the changes of one user replace.
func (g *Gateway) beginRotation(ctx context.Context, changes []meta.UserChange, r Rotation) (audit []string, _ error) {
	if r.Malformed != nil {
		return nil, r.Malformed
	}
	user := changes[0].Name
	p, err := g.o.Image().KeepOldPassword(user, changes, time.Now(), r.Period)
	if err != nil {
		return nil, err
	}
	if err := g.o.Cluster.SetParameters(ctx, p); err != nil || p.Value == "" {
		return nil, err
	}
	return []string{fmt.Sprintf("kept the old password of user %s for %v", user, r.Period)}, nil
}

// SetPassword creates a user or replaces its password, with the credentials that the caller has derived.
func (a *Admin) SetPassword(ctx context.Context, user string, credentials []meta.UserChange) error {
	return a.asAdministratorOf(ctx, meta.QualifierOf(user), single{
		validate: func() error { return cmp.Or(meta.CheckUserName(user), a.s.g.o.Image().CheckNewLogin(user)) },
		commit:   func() error { return a.s.g.o.Cluster.ChangeUsers(ctx, credentials) },
		audit:    []string{"set the password of user " + user},
	})
}

// DeleteUser removes all credentials of a user.
func (a *Admin) DeleteUser(ctx context.Context, user string) error {
	o := &a.s.g.o
	return a.asAdministratorOf(ctx, meta.QualifierOf(user), single{
		commit: func() error {
			var changes []meta.UserChange
			for mechanism := range o.Image().User(user) {
				changes = append(changes, meta.UserChange{Name: user, Mechanism: mechanism})
			}
			if changes == nil { // Another request has just deleted the user.
				return nil
			}
			return o.Cluster.ChangeUsers(ctx, changes)
		},
		audit: []string{"deleted user " + user},
	})
}

// SetSigningSecret sets the secret with which a user's RocketMQ clients sign their requests.
func (a *Admin) SetSigningSecret(ctx context.Context, user string, secret []byte) error {
	return a.changeSigningSecret(ctx, "set", user, secret, meta.CheckSigningSecret(secret))
}

// RemoveSigningSecret undoes SetSigningSecret.
func (a *Admin) RemoveSigningSecret(ctx context.Context, user string) error {
	return a.changeSigningSecret(ctx, "removed", user, nil, nil)
}

func (a *Admin) changeSigningSecret(ctx context.Context, did, user string, secret []byte, invalid error) error {
	return a.asAdministratorOf(ctx, meta.QualifierOf(user), single{
		validate: func() error { return cmp.Or(invalid, meta.CheckUserName(user)) },
		commit:   func() error { return a.s.g.o.Cluster.SetParameters(ctx, meta.SigningParameter(user, secret)) },
		audit:    []string{fmt.Sprintf("%s the RocketMQ secret of user %s", did, user)},
	})
}

// QuotaChange changes the quotas of one entity.
type QuotaChange struct {
	meta.SetClientQuotas
	Malformed error
}

// ChangeQuotas changes the quotas of distinct entities.
func (a *Admin) ChangeQuotas(ctx context.Context, changes []QuotaChange) (errs []error, refused error) {
	alter := func(dryRun bool) func([]QuotaChange) []error {
		return func(changes []QuotaChange) []error {
			commands := mapped(changes, func(c QuotaChange) meta.SetClientQuotas { return c.SetClientQuotas })
			return a.s.g.o.Cluster.AlterClientQuotas(ctx, commands, dryRun)
		}
	}

	k := steps[QuotaChange]{
		permitRequest: func() error { return a.authorize(auth.OnVHost(kmsg.ACLOperationAlterConfigs, a.VHost())) },
		permit:        a.permitQuota,
		validate:      a.validateQuota,
		commit:        alter(false),
		audit:         listed("changed the quotas of", describeQuotas),
	}
	if a.r.DryRun { // Otherwise the controller makes the same checks.
		k.validateAll = alter(true)
	}
	return administer(ctx, a, changes, k)
}

// permitQuota keeps a team's request to its own entities. Those of addresses belong to the cluster.
func (a *Admin) permitQuota(c QuotaChange) error {
	isOwn := c.Entity.VHost() == a.VHost() && c.Entity.IP.Kind == meta.Absent
	if isOwn || c.Malformed != nil {
		return nil //nolint:nilerr // the validation reports it
	}
	return a.authorize(auth.OnCluster(kmsg.ACLOperationAlterConfigs))
}

func (a *Admin) validateQuota(c QuotaChange) error {
	sets := slices.ContainsFunc(slices.Collect(maps.Values(c.Set)), func(v *float64) bool { return v != nil })
	if vhost := c.Entity.VHost(); c.Malformed == nil && sets && vhost != meta.DefaultVHost {
		return a.s.g.o.Image().CheckTeam(vhost)
	}
	return c.Malformed
}

func describeQuotas(c QuotaChange) subject {
	var words []string
	add := func(kind string, n meta.QuotaName) {
		if n.Kind != meta.Absent {
			words = append(words, strings.TrimSpace(fmt.Sprintf("%s %.300s", kind, n.Name)))
		}
	}
	add("user", c.Entity.User)
	add("client-id", c.Entity.ClientID)
	add("ip", c.Entity.IP)

	s := subject{name: strings.Join(words, " ")}
	for _, key := range slices.Sorted(maps.Keys(c.Set)) {
		if value := c.Set[key]; value == nil {
			s.details = append(s.details, fmt.Sprintf("unset %.200s", key))
		} else {
			s.details = append(s.details, fmt.Sprintf("%.200s=%.16g", key, *value))
		}
	}
	return s
}
