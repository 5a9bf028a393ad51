package mirror

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// checkNoneReturns refuses a switch back to an older version that still has users, passwords or ACLs that were revoked
// in this cluster. Such a version ignores changes to what it had as the primary, so they would be copied back.
func (s *Service) checkNoneReturns(ctx context.Context, name string, req api.MirrorReversal) error {
	img := s.node.Image()
	m := img.Mirror(name)
	if m == nil || m.Phase != meta.MirrorPromoted || countOwned(m) == 0 {
		return nil
	}
	settings := meta.Altered(m.Settings, req.Settings, false) // a dry run has not stored them
	src, err := s.connect(ctx, name, settings, m.SourceClusterID)
	if err != nil {
		return err
	}
	defer src.Close()
	acls, _, err := src.acls(ctx, config.ResolveMirror(settings))
	if err != nil && !errors.Is(err, errNoACLs) {
		return src.explain(err)
	}
	var revoked []string
	here := aclsOf(img)
	for _, a := range acls {
		if _, exists := here[aclKey(a)]; !exists && a.Allow && owns(m, aclKey(a)) {
			revoked = append(revoked, humanize.Name(a.String()))
		}
	}
	switch read, err := src.api().MirrorDefinitions(ctx, 0); {
	case err == nil:
		revoked = append(revoked, changedUsers(img, m, read.Definitions)...)
	case !api.HasStatus(err, http.StatusForbidden):
		return src.explain(err)
	}
	if len(revoked) == 0 {
		return nil
	}
	slices.Sort(revoked)
	return fmt.Errorf("the standby runs an older version, and has kept what was deleted or changed in the primary: "+
		"%s. Delete these in the standby, or upgrade it", humanize.List(revoked, 10))
}

// changedUsers names the users that a promoted mirror has copied, and that this cluster has deleted or changed since.
func changedUsers(img *meta.Image, m *meta.Mirror, source []api.MirrorDefinition) (names []string) {
	theirs, _ := decodeDefinitions(img, source)
	ours := definitionsOf(img)
	for key, d := range theirs {
		if _, isUser := d.create.(meta.SetUsers); isUser && owns(m, key) && !d.equal(ours[key]) {
			names = append(names, d.name)
		}
	}
	return names
}
