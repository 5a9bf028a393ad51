// Package docs embeds the manual, so that every broker can serve it.
package docs

import "embed"

// Pages contains every page as Markdown, under its path in this directory. README.md is the index.
//
//go:embed *.md design/*.md benchmarks/*.md
var Pages embed.FS

// Images contains the charts and diagrams that the pages show.
//
//go:embed benchmarks/*.svg diagrams/*.svg
var Images embed.FS

// OpenAPI describes the HTTP API under /v1. A test in package console generates it.
//
//go:embed openapi.json
var OpenAPI []byte
