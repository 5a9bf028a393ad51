package mirror

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// checkReach names the source's ACLs that would change the access to this cluster's own topics, or to the cluster.
func (c *checker) checkReach(acls aclSet) {
	var own topicNames
	for t := range c.img.Topics() {
		if !t.Internal && (t.Mirror == nil || t.Mirror.Name != c.name) {
			own = append(own, t.Name)
		}
	}
	here := aclsOf(c.img)
	var onTopics, onCluster []string
	for key, a := range acls {
		switch _, exists := here[key]; {
		case exists:
		case a.Type == kmsg.ACLResourceTypeCluster:
			onCluster = append(onCluster, humanize.Name(a.String()))
		case own.coveredBy(a) != "":
			onTopics = append(onTopics, fmt.Sprintf("%s (covers %s)", humanize.Name(a.String()), own.coveredBy(a)))
		}
	}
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
