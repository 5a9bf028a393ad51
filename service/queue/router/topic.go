package router

import (
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// node is a node in the trie of a topic exchange's patterns, with one word per edge. `*` matches one word, and `#`
// matches zero or more. Words are separated by dots, and the empty string has no words.
type node struct {
	words    *persistent.Map[string, *node] // nil if there are none
	star     *node
	hash     *node
	isHash   bool // the path to this node ends with #
	bindings list // bindings whose patterns end here
	version  version
}

// words splits a pattern.
func words(pattern string) []string {
	if pattern == "" {
		return nil
	}
	return strings.Split(pattern, ".")
}

// update replaces the bindings of the pattern that leads from n through the given words. It returns the node that takes
// the place of n. A nil node stands for one without bindings and children.
func (n *node) update(v version, isHash bool, pattern []string, change func(list) list) *node {
	n = n.writable(v, isHash)
	for isHash && len(pattern) > 0 && pattern[0] == "#" {
		pattern = pattern[1:] // #.# means the same as #
	}
	switch {
	case len(pattern) == 0:
		n.bindings = change(n.bindings)
	case pattern[0] == "*":
		n.star = n.star.update(v, false, pattern[1:], change)
	case pattern[0] == "#":
		n.hash = n.hash.update(v, true, pattern[1:], change)
	default:
		n.setChild(pattern[0], n.child(pattern[0]).update(v, false, pattern[1:], change))
	}
	if n.bindings.empty() && n.words == nil && n.star == nil && n.hash == nil {
		return nil
	}
	return n
}

// writable returns n, or a copy of it, that the given version may change.
func (n *node) writable(v version, isHash bool) *node {
	if n == nil {
		return &node{isHash: isHash, version: v}
	}
	if n.version == v {
		return n
	}
	own := *n
	own.version = v
	if n.words != nil {
		own.words = new(n.words.Fork())
	}
	return &own
}

func (n *node) child(word string) *node {
	if n.words == nil {
		return nil
	}
	return n.words.Get(word)
}

// setChild sets the child of a writable node, or removes it if it is nil.
func (n *node) setChild(word string, child *node) {
	if n.words == nil {
		n.words = &persistent.Map[string, *node]{}
	}
	if child != nil {
		n.words.Set(word, child)
		return
	}
	n.words.Delete(word)
	if n.words.Len() == 0 {
		n.words = nil
	}
}

// places is the set of trie nodes that match the words read so far. It has no duplicates, so the work per word is
// bounded by the size of the trie. Only # nodes need a check for duplicates, because no other node can be reached in
// two ways.
type places struct {
	nodes []*node
	seen  map[*node]bool // the # nodes in the set; used only when the set is large
}

// Below fewPlaces nodes, a linear search is faster than a map.
const fewPlaces = 32

func (p *places) add(n *node) {
	for ; n != nil; n = n.hash { // # also matches zero words
		if n.isHash && p.has(n) {
			return
		}
		p.nodes = append(p.nodes, n)
	}
}

func (p *places) has(n *node) bool {
	if len(p.nodes) < fewPlaces {
		return slices.Contains(p.nodes, n)
	}
	if len(p.seen) == 0 {
		if p.seen == nil {
			p.seen = map[*node]bool{}
		}
		for _, o := range p.nodes {
			if o.isHash {
				p.seen[o] = true
			}
		}
	}
	if p.seen[n] {
		return true
	}
	p.seen[n] = true
	return false
}

// match follows the bindings whose patterns match a routing key.
func (n *node) match(r *run, key string) {
	var first, second [8]*node
	now, next := places{nodes: first[:0]}, places{nodes: second[:0]}
	now.add(n)
	for rest, more := key, key != ""; more; {
		var word string
		word, rest, more = strings.Cut(rest, ".")
		next.nodes = next.nodes[:0]
		clear(next.seen)
		for _, n := range now.nodes {
			if child := n.child(word); child != nil {
				next.add(child)
			}
			if n.star != nil {
				next.add(n.star)
			}
			if n.isHash {
				next.add(n)
			}
		}
		now, next = next, now
	}
	for _, n := range now.nodes {
		r.follow(n.bindings, key)
	}
}
