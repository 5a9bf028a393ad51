package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
)

// securitySteps lists the values of balsa.cluster.security in the order in which a running cluster enables encryption.
// Two brokers can communicate if their values are at most one step apart.
var securitySteps = []string{api.SecurityPlain, api.SecurityAccept, api.SecuritySend, api.SecurityRequire}

// securityWords has, for each entry of securitySteps, a phrase that describes such brokers, in the singular and the
// plural.
var securityWords = [][2]string{
	{"accepts only plaintext", "accept only plaintext"},
	{"accepts encrypted connections", "accept encrypted connections"},
	{"encrypts", "encrypt"},
	{"requires encryption", "require encryption"},
}

// refusedPeers reports brokers that cannot connect because of encryption or certificates.
func (d *diagnosis) refusedPeers() {
	for _, b := range d.r.Brokers {
		for _, who := range sortedKeys(b.Refused) {
			says := fmt.Sprintf("Broker %d says of %s: %s.", b.ID, who, b.Refused[who])
			d.found = append(d.found, Finding{Says: says, Warning: true})
		}
	}
}

// credentialAdvice completes the advice on a new broker, if the brokers require credentials from each other.
func (d *diagnosis) credentialAdvice() string {
	if !slices.ContainsFunc(d.r.Brokers, func(b Broker) bool { return b.Cluster == api.SecurityRequire }) {
		return ""
	}
	return ", and with its certificate or a join token"
}

// unauthenticated reports that the responding broker serves other machines without authentication.
func (d *diagnosis) unauthenticated() {
	a := d.r.Access
	if a == nil {
		return
	}
	if a.Open != "" {
		d.note("Anybody who reaches "+a.Open+" can read, write and delete without a login.",
			d.command("cluster close --dry-run"))
	}
	if len(a.Doors) > 0 {
		d.note("The cluster requires logins, but "+strings.Join(a.Doors, "; ")+".", d.command("cluster close"))
	}
}

// security reports the next safe step while a cluster enables encryption between brokers. It reports nothing while a
// broker is down, because that broker's setting is unknown.
func (d *diagnosis) security() {
	// Brokers that follow their cluster need no restart.
	for _, b := range d.r.Brokers {
		if b.Waiting != "" {
			d.note("The brokers cannot complete the change of their credentials yet: " + b.Waiting + ".")
		}
		if b.Waiting != "" || b.Automatic {
			return
		}
	}

	at := make([][]int32, len(securitySteps)) // the broker IDs for each entry of securitySteps
	for _, b := range d.r.Brokers {
		step := slices.Index(securitySteps, cmp.Or(b.Cluster, api.SecurityPlain))
		if !b.Up || step < 0 {
			return
		}
		at[step] = append(at[step], b.ID)
	}
	some := func(ids []int32) bool { return len(ids) > 0 }
	first := slices.IndexFunc(at, some)
	if first < 0 {
		return
	}
	last := first
	for i := range at {
		if some(at[i]) {
			last = i
		}
	}
	restart := func(ids []int32, step int) string {
		return fmt.Sprintf("restart %s with balsa.cluster.security=%s", BrokersText(ids), securitySteps[step])
	}
	switch last - first {
	case 0:
		if first > 0 && first < len(at)-1 {
			d.note(fmt.Sprintf("All brokers %s, but encryption is not required yet.", securityWords[first][1]), "one after the other: "+restart(at[first], first+1))
		}
	case 1:
		not := agree(len(at[first]), "does", "do")
		d.note(fmt.Sprintf("%s, %s %s not yet.", securityText(at[last], last), BrokersText(at[first]), not),
			restart(at[first], last), "or, to go back: "+restart(at[last], first))
	default:
		d.trouble(fmt.Sprintf("%s. %s. They cannot communicate.", securityText(at[last], last), securityText(at[first], first)), restart(at[first], last-1))
	}
}

// securityText returns the start of a sentence that describes the brokers at a step.
func securityText(ids []int32, step int) string {
	words := agree(len(ids), securityWords[step][0], securityWords[step][1])
	return "B" + strings.TrimPrefix(BrokersText(ids), "b") + " " + words
}
