package router

import (
	"slices"
	"strings"
)

// node is a place in the tree of a topic exchange's patterns. The way from the root to it spells the beginning of some patterns, one word at
// each step. `*` stands for one word, `#` for any number of them, also none. The words of a routing key or pattern stand between dots; the
// empty one has no words.
type node struct {
	words    map[string]*node
	star     *node
	hash     *node
	isHash   bool      // the way here ends with #: more words may follow
	bindings []binding // whose patterns end here
}

// at returns the node of a pattern, and makes the way to it.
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
				n.words[strings.Clone(word)] = child // the pattern itself need not stay in memory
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

// places are the nodes that the words so far can lead to. Each stands there once: so the work for a word is bounded by the size of the tree,
// whatever the patterns are. Only a node behind # can be reached in two ways.
type places struct {
	nodes []*node
	seen  map[*node]bool // has the nodes behind #, if the places are many
}

// fewPlaces are searched faster one by one than in a map.
const fewPlaces = 32

func (p *places) add(n *node) {
	for ; n != nil; n = n.hash { // # may stand for no word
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

// match follows the bindings whose patterns fit a routing key.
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
