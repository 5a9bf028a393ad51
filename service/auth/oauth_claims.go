package auth

// This file reads the virtual host and the groups from the claims of a token.

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// maxTokenGroups limits the groups of one token.
const maxTokenGroups = 1000

// readClaims qualifies the name of a token with its virtual host, and sets its groups.
func (g *Guard) readClaims(o config.OAuth, t *checkedToken) error {
	if o.VHostClaim != "" {
		vhosts, err := stringsOf(t.claims, o.VHostClaim)
		switch {
		case err != nil:
			return err
		case len(vhosts) != 1 || vhosts[0] == "":
			return fmt.Errorf("the claim %s must name exactly one virtual host", o.VHostClaim)
		case meta.QualifierOf(t.name) != meta.DefaultVHost:
			return fmt.Errorf("the claim %s cannot have the form @VHOST@NAME", o.PrincipalClaim)
		}
		t.name = meta.Qualify(vhosts[0], t.name)
	}
	if home := meta.QualifierOf(t.name); home != meta.DefaultVHost {
		if err := g.o.Image().CheckTeam(home); err != nil {
			return err
		}
		t.signed.home = home
	}

	// Groups that cannot be read must not count as no groups, because a deny rule may name one of them.
	if o.GroupsClaim != "" {
		if elsewhere, _ := t.claims["_claim_names"].(map[string]any); elsewhere[o.GroupsClaim] != nil {
			return fmt.Errorf("the token only says where its claim %s can be fetched", o.GroupsClaim)
		}
		groups, err := stringsOf(t.claims, o.GroupsClaim)
		if err != nil {
			return err
		}
		if len(groups) > maxTokenGroups {
			return fmt.Errorf("the claim %s has more than %d groups", o.GroupsClaim, maxTokenGroups)
		}
		t.groups = groups
	}
	t.needsRules = o.VHostClaim != "" || o.GroupsClaim != ""
	return nil
}

// stringsOf returns a claim that is a string or a list of strings, or nil if it is missing.
func stringsOf(claims map[string]any, name string) ([]string, error) {
	value := claimAt(claims, name)
	list, isList := value.([]any)
	if !isList && value != nil {
		list = []any{value}
	}

	var texts []string
	for _, element := range list {
		text, isText := element.(string)
		if !isText {
			return nil, fmt.Errorf("the claim %s is neither a string nor a list of strings", name)
		}
		texts = append(texts, text)
	}
	return texts, nil
}

// claimAt returns the claim of a name, or else the nested claim whose path the name spells with dots.
func claimAt(claims map[string]any, name string) any {
	if value, found := claims[name]; found {
		return value
	}
	outer, rest, nested := strings.Cut(name, ".")
	if inner, isObject := claims[outer].(map[string]any); nested && isObject {
		return claimAt(inner, rest)
	}
	return nil
}

// otherGroups is the evidence of a session whose client has authenticated again with other groups. The permissions of
// an open session cannot be exchanged, so the client must connect again.
type otherGroups struct{}

func (otherGroups) check(*meta.Image, time.Time) (time.Time, error) {
	return time.Time{}, errors.New("the new token has other groups; connect again")
}
