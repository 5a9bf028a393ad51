package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// surveyPatience is how long a check waits for the source's group coordinators.
const surveyPatience = 5 * time.Second

// surveyGroups reads the source's groups as a round would. It tries again after an error, because Kafka before 2.8
// creates __consumer_offsets when it is first asked about that topic.
func (c *checker) surveyGroups(ctx context.Context) (*round, map[string]*sourceGroup, error) {
	began := time.Now()
	for pause := (retry.Backoff{Min: 100 * time.Millisecond, Max: time.Second}); ; {
		r := newRound(c.config, nil)
		r.source = c.all
		groups, err := r.surveyGroups(ctx, c.img, c.source)
		if err == nil || time.Since(began) >= surveyPatience || pause.Wait(ctx) != nil {
			return r, groups, err
		}
	}
}

// lacks reports that the mirror would lack the named things of one kind. That is a problem if the status of the mirror
// would list one of them as missing, and otherwise a warning.
func (c *checker) lacks(kind string, names []string, remedy, format string, args ...any) {
	report := c.warn
	for _, name := range names {
		if severityOf(api.MirrorNotice{Kind: kind, Name: name}, c.config, false) == api.SeverityMissing {
			report = c.problem
		}
	}
	report(remedy, format, args...)
}

// reportGaps reports the notices that a round would raise, in one finding for each reason.
func (c *checker) reportGaps(notices []api.MirrorNotice) {
	kinds, names := map[string]string{}, map[string][]string{}
	for _, n := range notices {
		if n.Kind == api.NoticeCoordinators {
			c.warn("", "The mirror would work, but %s.", n.Reason)
			continue
		}
		kinds[n.Reason], names[n.Reason] = n.Kind, append(names[n.Reason], n.Name)
	}
	for _, reason := range sortedKeys(names) {
		c.lacks(kinds[reason], names[reason], "", "The mirror would not copy %s %s: %s.",
			kinds[reason], firstNames(names[reason]), reason)
	}
}

// checkQuotas warns of the client quotas of a source whose definitions are not copied.
func (c *checker) checkQuotas(ctx context.Context) {
	const remedy = "Set them in this cluster before clients move; see balsa quota --help."
	answer, err := c.source.askAny(ctx, kmsg.NewPtrDescribeClientQuotasRequest())
	switch resp, _ := answer.(*kmsg.DescribeClientQuotasResponse); {
	case err != nil || resp.ErrorCode != 0:
		c.warn(remedy, "Client quotas are not copied, and the source does not show whether it has any.")
	case len(resp.Entries) > 0:
		c.warn(remedy, "Client quotas are not copied, and the source has %d.", len(resp.Entries))
	}
}

// checkReach names the source's ACLs that would change the access to this cluster's own topics, or to the cluster.
func (c *checker) checkReach(acls aclSet) {
	here, reach := aclsOf(c.img), newACLReach(c.img, c.given, c.config, c.source.id, c.all)
	var onTopics, onCluster, wide []string
	for key, a := range acls {
		switch _, exists := here[key]; {
		case exists:
		case reach.of(a) == outsideMirror:
			c.report.ACLs--
		case reach.of(a) == beyondMirror:
			c.report.ACLs--
			wide = append(wide, a.String())
		case a.Type == kmsg.ACLResourceTypeCluster:
			onCluster = append(onCluster, humanize.Name(a.String()))
		case reach.own.coveredBy(a) != "":
			covered := reach.own.coveredBy(a)
			onTopics = append(onTopics, fmt.Sprintf("%s (covers %s)", humanize.Name(a.String()), covered))
		}
	}
	c.warnOfWide(wide)
	warn := func(what string, rules []string) {
		if len(rules) > 0 {
			slices.Sort(rules)
			c.warn("To copy only the ACLs of some resources or principals, set "+config.MirrorACLInclude+".",
				"These ACLs would be copied, and would apply to %s: %s.", what, humanize.List(rules, 10))
		}
	}
	warn("topics that this cluster already has", onTopics)
	warn("this cluster itself", onCluster)
}

// checkPermissions warns of what this cluster permits, and a Balsa source does not.
func (c *checker) checkPermissions(acls aclSet, read *api.MirrorDefinitions) {
	source := ruleSet{acls: acls, secrets: read.SigningDigests}
	source.definitions, _ = decodeDefinitions(c.img, read.Definitions)
	var wide []string
	reach := newACLReach(c.img, c.given, c.config, c.source.id, c.all)
	for _, key := range sortedKeys(source.definitions) {
		if d := source.definitions[key]; reach.exceeds(d) {
			wide = append(wide, d.name)
		}
	}
	c.warnOfWide(wide)

	names := namesOf(ruleSetOf(c.img).beyond(source, c.config), func(permission) bool { return true })
	if len(names) > 0 {
		c.warn("Delete them here once the mirror runs, or accept them with --accept 'revoked:PATTERN'.",
			"The source lacks these users and ACLs, or has other credentials for them, which blocks a switch: %s.",
			humanize.List(names, 10))
	}
}

func (c *checker) warnOfWide(names []string) {
	if len(names) > 0 {
		slices.Sort(names)
		c.warn("Create narrower ones in this cluster, or name what to copy in "+config.MirrorACLInclude+".",
			"These permissions would not be copied, because they apply to more than the mirror's topics: %s.",
			firstNames(names))
	}
}
