package management

import (
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// aclCheckPath takes a list of rules, and responds as a request to add them would. Kafka's API has no such dry run.
const aclCheckPath = "/api/acl-check"

func (a *handlers) checkACLs(r *http.Request) (any, error) {
	var rules []api.Rule
	if err := decodeBody(r, &rules); err != nil {
		return nil, err
	}

	ctx := r.Context()
	var acls []meta.ACL
	for _, rule := range rules {
		acls = append(acls, homeOf(ctx).ACL(rule.ACL()))
	}
	return noBody, adminOf(ctx).DryRun().ReplaceACLs(ctx, nil, acls)
}
