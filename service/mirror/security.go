package mirror

// This file keeps a mirror from copying records into a cluster that protects them less than their source does
// (rule M19).

import (
	"context"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

const securityRemedy = "Secure this cluster as the source, or accept the difference with `--accept " +
	api.NoticeSecurity + "`"

// isClosed also asks the settings, because the metadata has no state of security at a low feature level.
func isClosed(img *meta.Image, b *config.Broker) bool {
	return img.Security().Closed || b.RequiresLogin()
}

// weakerHere returns why this cluster would let more clients read a copy than the source does, or "". The argument
// state is nil if the source does not report its security.
func (s *source) weakerHere(img *meta.Image, b *config.Broker, state *api.MirrorDefinitions) string {
	const open = "the source requires a login, and this cluster does not"
	closed := isClosed(img, b)
	if enforced, _ := b.Authorizer(); !closed && !enforced && len(s.client.SASL()) > 0 {
		return open
	}
	if state == nil {
		return ""
	}
	if state.Closed && !closed {
		return open
	}

	// Each cluster may have its own administrators, so other super users only block a switch.
	for _, gap := range exemptionGaps(b, state) {
		if user, super := strings.CutPrefix(gap.Name, superUser); !super || user == "User:ANONYMOUS" {
			return "this cluster admits requests that the source's ACLs refuse (" + gap.Name + ")"
		}
	}
	return ""
}

// checkSecurity refuses a new mirror into a cluster with weaker security, unless the operator has accepted that.
func (s *Service) checkSecurity(ctx context.Context, src *source, settings *config.Mirror) error {
	if settings.Accepts(api.NoticeSecurity) {
		return nil
	}
	var state *api.MirrorDefinitions
	if src.balsa {
		read, err := src.api().MirrorDefinitions(ctx, 0)
		if err == nil {
			state = read
		} else if !isRefusal(err) {
			return fmt.Errorf("reading the source's security: %w", src.explain(err))
		}
	}
	if reason := src.weakerHere(s.node.Image(), s.node.Config(), state); reason != "" {
		return fmt.Errorf("more clients could read the copies than the originals, because %s. %s",
			reason, securityRemedy)
	}
	return nil
}

// compareSecurity sets r.exposes if either cluster has changed since the mirror was created.
func (w *worker) compareSecurity(r *round) {
	var state *api.MirrorDefinitions
	if r.config.Definitions && w.definitions.source.Version > 0 {
		state = &w.definitions.source
	}
	if reason := w.source.weakerHere(w.node.Image(), w.node.Config(), state); reason != "" {
		r.leaveOut(api.NoticeSecurity, api.NoticeAll, reason+". "+securityRemedy)
		r.exposes = !r.config.Accepts(api.NoticeSecurity)
	}
}
