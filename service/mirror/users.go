package mirror

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// keepMovedUsers takes the users of moved applications out of the deletions, with their quotas and parameters (rule
// M15). A user that may also use a copy, or change the cluster, is still deleted.
func (p *definitionPlan) keepMovedUsers(img *meta.Image, m *meta.Mirror, r *round) {
	if len(p.gone) == 0 {
		return
	}
	here := aclsOf(img)
	moved := newACLScope(img, m, r, here, here).movedUsers
	for _, a := range here {
		harmless := a.Operation == kmsg.ACLOperationIdempotentWrite || a.Operation == kmsg.ACLOperationDescribe
		if a.Allow && a.Type == kmsg.ACLResourceTypeCluster && !harmless {
			delete(moved, a.Principal)
		}
	}
	gone, kept := map[string]bool{}, map[string]bool{}
	for _, key := range p.gone {
		gone[key] = true
	}
	for _, d := range p.remove {
		if user := d.owner(); gone[d.key] && gone[userKey(user)] && moved["User:"+user] {
			kept[d.key] = true
			p.leaveOut(d.name, "the source has deleted the user, but its topics have moved to this cluster. "+
				"To revoke it, delete it here too")
		}
	}
	p.remove = slices.DeleteFunc(p.remove, func(d definition) bool { return kept[d.key] })
	p.gone = slices.DeleteFunc(p.gone, func(key string) bool { return kept[key] })
}

// owner returns the user that a definition creates or applies to, or "".
func (d definition) owner() string {
	switch c := d.create.(type) {
	case meta.SetUsers:
		return c.Changes[0].Name
	case meta.SetClientQuotas:
		return c.Entity.User.Name
	}
	return d.user
}

// secretsOf returns the digests of the secrets for RocketMQ clients, by user. Like the signature of a client's
// request, a digest is an HMAC of a known text.
func secretsOf(img *meta.Image) map[string]string {
	digests := map[string]string{}
	for _, p := range img.Parameters.Of(meta.SigningParameter("", nil).Component) {
		mac := hmac.New(sha256.New, img.SigningSecret(p.User))
		fmt.Fprint(mac, "balsa mirror ", p.User)
		digests[p.User] = hex.EncodeToString(mac.Sum(nil)[:16])
	}
	return digests
}

// secretName names a user's secret. One accepted pattern must match it both in the list and in a reversal's check.
func secretName(user string) string { return "secret of User:" + user }

// secretGaps returns an entry for each secret with which a RocketMQ client can log in here, but not in the source.
func secretGaps(img *meta.Image, source *api.MirrorDefinitions) (gaps []api.MirrorNotice) {
	for user, digest := range secretsOf(img) {
		if digest != source.SigningDigests[user] {
			gaps = append(gaps, revoked(secretName(user), "the source has no such RocketMQ secret, or is too "+
				"old to compare it. Change or remove it here with `balsa user secret`"))
		}
	}
	return gaps
}

// unenforced are the exemptions that admit every request.
var unenforced = []string{"authorizer.class.name", "balsa.authorizer.dry.run"}

// superUser precedes a principal in the name of its exemption.
const superUser = "super user "

// exemptionsOf returns api.MirrorDefinitions.Exemptions, which is not nil.
func exemptionsOf(b *config.Broker) []string {
	switch on, dryRun := b.Authorizer(); {
	case !on:
		return unenforced[:1]
	case dryRun:
		return unenforced[1:]
	}

	names := []string{}
	if b.AllowWithoutACL() {
		names = append(names, "allow.everyone.if.no.acl.found")
	}
	for _, user := range b.SuperUsers() {
		names = append(names, superUser+user)
	}
	return names
}

// exemptionGaps returns an entry for each setting with which this broker admits more than the source does.
func exemptionGaps(b *config.Broker, source *api.MirrorDefinitions) (gaps []api.MirrorNotice) {
	if source.Exemptions == nil || (len(source.Exemptions) == 1 && slices.Contains(unenforced, source.Exemptions[0])) {
		return nil
	}
	for _, name := range exemptionsOf(b) {
		if !slices.Contains(source.Exemptions, name) {
			gaps = append(gaps, revoked(name, "this cluster's configuration admits requests that the source's "+
				"refuses. Configure both alike, or accept this entry"))
		}
	}
	return gaps
}
