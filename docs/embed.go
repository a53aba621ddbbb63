// Package docs embeds the documents that the daemon serves.
package docs

import _ "embed" // for go:embed

// OpenAPI is the API specification.
//
//go:embed openapi.yaml
var OpenAPI []byte
