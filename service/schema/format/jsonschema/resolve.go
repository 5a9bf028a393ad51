package jsonschema

import (
	"cmp"
	"maps"
	"net/url"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// defaultBase is the URL of a schema without $id. URLs are only keys of a map: nothing is ever loaded.
var defaultBase = &url.URL{Scheme: "schema", Host: "registry", Path: "/"}

const (
	maxURLBytes = 4096
	mapSteps    = 64 // the cost of a small map or a URL
)

// resource is a document, or a subschema with its own $id.
type resource struct {
	source  jsontree.Value
	base    *url.URL
	draft   int
	lax     bool
	anchors map[string]anchor // $recursiveAnchor has the empty name
}

type anchor struct {
	node    *node
	dynamic bool
}

type reference struct {
	keyword *keyword
	from    *resource
}

var drafts = map[string]int{
	"json-schema.org/draft-04/schema":      4,
	"json-schema.org/draft-06/schema":      6,
	"json-schema.org/draft-07/schema":      7,
	"json-schema.org/draft/2019-09/schema": 2019,
	"json-schema.org/draft/2020-12/schema": 2020,
}

func draftOf(v jsontree.Value, fallback int) int {
	_, address, _ := strings.Cut(v.Get("$schema").Str(), "://")
	return cmp.Or(drafts[strings.TrimSuffix(address, "#")], fallback)
}

// join resolves a URL, and drops its fragment. It returns nil if the URL is invalid.
func (c *compiler) join(base *url.URL, address string) *url.URL {
	address, _, _ = strings.Cut(address, "#")
	if address == "" {
		return base
	}
	if len(address) > maxURLBytes || !c.spend(mapSteps) {
		return nil
	}
	// Each ".." copies the path.
	if !c.spend((len(base.String()) + len(address)) * (6 + strings.Count(address, "..")) / 4) {
		return nil
	}
	u, err := base.Parse(address)
	if err != nil {
		return nil
	}
	return u
}

// register keeps the first resource with a URL, because generators often repeat an $id.
func (c *compiler) register(u *url.URL, res *resource) {
	if u != nil {
		key := u.String()
		c.byURL[key] = cmp.Or(c.byURL[key], res)
	}
}

// identify records the $id and the anchors of a node, and returns the node's resource.
func (c *compiler) identify(n *node, v jsontree.Value, res *resource) *resource {
	draft, id := draftOf(v, res.draft), v.Get("$id")
	if draft == 4 {
		id = v.Get("id")
	}
	if draft < 2019 && v != res.source && v.Get("$ref").Exists() {
		return res
	}
	address, fragment, _ := strings.Cut(id.Str(), "#")
	if base := c.join(res.base, address); address != "" && base != nil {
		if v != res.source {
			res = &resource{source: v, draft: draft, lax: res.lax}
		}
		res.base = base
		c.register(base, res)
	}
	for _, name := range []string{fragment, v.Get("$anchor").Str()} {
		if name != "" && name[0] != '/' {
			c.anchor(res, name, anchor{node: n})
		}
	}
	if name := v.Get("$dynamicAnchor").Str(); name != "" {
		c.anchor(res, name, anchor{n, true})
	}
	if v == res.source && v.Get("$recursiveAnchor").Raw() == "true" {
		c.anchor(res, "", anchor{n, true})
	}
	return res
}

func (c *compiler) anchor(res *resource, name string, a anchor) {
	c.spend(mapSteps)
	if res.anchors == nil {
		res.anchors = map[string]anchor{}
	}
	res.anchors[name] = a
	if a.dynamic {
		if c.dynamicNames == nil {
			c.dynamicNames = map[string]bool{}
		}
		c.dynamic = c.dynamic || c.dynamicNames[name]
		c.dynamicNames[name] = true
	}
}

func unresolved(ref jsontree.Value) *explain.Fault {
	return explain.Faultf("the $ref %v is not in the schema or its references; URLs and files are not loaded", ref)
}

// link resolves all references. A target outside the known keywords is compiled now, and can add references.
func (c *compiler) link() *explain.Fault {
	for len(c.references) > 0 && c.spend(1) {
		ref := c.references[0]
		c.references = c.references[1:]
		target, fault := c.resolve(ref.keyword, ref.from)
		switch {
		case fault != nil:
			return fault.In(ref.keyword.value.Str())
		case target != nil:
			ref.keyword.subs = []*node{target}
		case !ref.from.lax && c.spend(0):
			return unresolved(ref.keyword.value)
		}
	}
	if !c.spend(0) {
		return tooLarge()
	}
	return nil
}

// resolve returns the target of a reference, or nil.
func (c *compiler) resolve(k *keyword, from *resource) (*node, *explain.Fault) {
	address, fragment, _ := strings.Cut(k.value.Str(), "#")
	res := from
	if address != "" {
		// Clients name an import by the text of the $ref, which may be relative and have a fragment.
		res = cmp.Or(c.byName[address], c.byName[k.value.Str()])
	}
	if res == nil {
		if u := c.join(from.base, address); u != nil {
			res = c.byURL[u.String()]
		}
	}
	if res == nil {
		return nil, nil
	}
	if decoded, err := url.PathUnescape(fragment); err == nil {
		fragment = decoded
	}
	if k.name != "$ref" && res.anchors[fragment].dynamic {
		k.names = []string{fragment}
	}
	if fragment == "" {
		return c.nodes[res.source], nil
	}
	if fragment[0] != '/' {
		return res.anchors[fragment].node, nil
	}
	v := res.source
	for segment := range strings.SplitSeq(fragment[1:], "/") {
		if n := c.nodes[v]; n != nil && n.resource != nil {
			res = n.resource
		}
		v = c.child(v, strings.ReplaceAll(strings.ReplaceAll(segment, "~1", "/"), "~0", "~"))
		if !v.Exists() {
			return nil, nil
		}
	}
	return c.compile(v, res)
}

// child follows one segment of a JSON pointer. The index keeps many references into one object linear.
func (c *compiler) child(v jsontree.Value, segment string) jsontree.Value {
	index, ok := c.children[v]
	if !ok && c.spend(mapSteps+v.Len()*nameSteps) {
		index = make(map[string]jsontree.Value, v.Len())
		maps.Insert(index, v.Members)
		for i, item := range v.Items {
			index[strconv.Itoa(i)] = item
		}
		if c.children == nil {
			c.children = map[jsontree.Value]map[string]jsontree.Value{}
		}
		c.children[v] = index
	}
	return index[segment]
}
