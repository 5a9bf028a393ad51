// Package docs holds the pages of the manual, so that every broker can serve them (admin/manual.go).
package docs

import "embed"

// Pages has every page as Markdown, under its path in this folder.
//
//go:embed *.md design/*.md benchmarks/*.md
var Pages embed.FS

// OpenAPI describes the paths below /v1. A test of package console writes it.
//
//go:embed openapi.json
var OpenAPI []byte

// Contents names the pages in the order in which the index lists them. The pages in the folders design and benchmarks are
// reached from the page that stands here.
var Contents = []string{
	"install", "console", "operations", "upgrade", "configuration", "commands", "metrics", "http", "management-api",
	"clients", "queues", "share-groups", "patterns", "queue-messages", "migrating", "rocketmq", "durability", "kafka-compatibility", "guarantees", "limits", "security", "access",
	"benchmarks", "robustness", "design/README",
}
