package router

import (
	"slices"
	"strings"
)

// node is a node in the trie of a topic exchange's patterns, with one word per edge. `*` matches one word, and `#`
// matches zero or more. Words are separated by dots, and the empty string has no words.
type node struct {
	words    map[string]*node
	star     *node
	hash     *node
	isHash   bool      // the path to this node ends with #
	bindings []binding // bindings whose patterns end here
}

// at returns the node of a pattern, creating it if necessary.
func (n *node) at(pattern string) *node {
	if pattern == "" {
		return n
	}
	for word := range strings.SplitSeq(pattern, ".") {
		var next **node
		switch word {
		case "*":
			next = &n.star
		case "#":
			if n.isHash {
				continue // #.# means the same as #
			}
			next = &n.hash
		default:
			child := n.words[word]
			if child == nil {
				if n.words == nil {
					n.words = map[string]*node{}
				}
				child = &node{}
				n.words[strings.Clone(word)] = child // copied, so that the map does not keep the whole pattern in memory
			}
			next = &child
		}
		if *next == nil {
			*next = &node{isHash: word == "#"}
		}
		n = *next
	}
	return n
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
			if child := n.words[word]; child != nil {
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
