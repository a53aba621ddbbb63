package rig

import (
	"encoding/json"
	"slices"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/docs"
	"virtlvm/internal/api"
)

// StrictSpec is docs/openapi.yaml, with undocumented fields forbidden.
var StrictSpec = sync.OnceValues(func() (*openapi3.T, error) {
	spec, err := openapi3.NewLoader().LoadFromData(docs.OpenAPI)
	if err != nil {
		return nil, err
	}
	for _, schema := range spec.Components.Schemas {
		if len(schema.Value.Properties) > 0 {
			schema.Value.WithoutAdditionalProperties()
		}
	}
	return spec, nil
})

// CheckSchemas validates the arguments and the result of a command that has succeeded. TestPowerCuts reaches it with
// every command type.
func CheckSchemas(t *testing.T, args any, c api.Command) {
	if c.Error != "" || len(c.Answer) == 0 {
		return
	}
	spec, err := StrictSpec()
	require.NoError(t, err)
	schemas := spec.Components.Schemas
	variants := schemas["CommandRequest"].Value.OneOf
	i := slices.IndexFunc(variants, func(v *openapi3.SchemaRef) bool { return v.Value.Properties["kind"].Value.Enum[0] == c.Kind })
	variant := variants[i].Value
	doc, err := json.Marshal([]any{args, c.Answer})
	require.NoError(t, err)
	var plain []any
	require.NoError(t, json.Unmarshal(doc, &plain))
	assert.NoError(t, variant.Properties["args"].Value.VisitJSON(plain[0]), "the arguments of %s", c.Kind)
	assert.NoError(t, schemas[variant.Extensions["x-result"].(string)].Value.VisitJSON(plain[1]), "the result of %s", c.Kind)
}
