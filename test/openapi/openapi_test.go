// Package openapi keeps the schemas in docs/openapi.yaml identical to the types in internal/api.
// `UPDATE=1 go test ./test/openapi` regenerates them; the paths above them are edited by hand.
//
//   - A constant with the line comment "SomeArgs -> SomeResult" declares a command type.
//   - Comments become descriptions. Every number needs one, which states its unit.
//   - `one of "a", "b"` in a field's comment declares an enumeration.
//   - A field is required unless it has omitempty or omitzero.
package openapi

import (
	"bytes"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
)

func TestSchemasMatchTheCode(t *testing.T) {
	const path, marker = "../../docs/openapi.yaml", "Do not edit below this line.\n"
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	head, _, found := strings.Cut(string(have), marker)
	require.True(t, found)

	g := newGenerator(t, "../../internal/api")
	for _, m := range regexp.MustCompile(schemaPrefix+`(\w+)`).FindAllStringSubmatch(head, -1) {
		g.ref(m[1])
	}
	g.addCommands()
	assert.ElementsMatch(t, slices.Collect(maps.Keys(all.All(deps.Deps{}))), slices.Collect(maps.Keys(g.commands)),
		"each command type needs a constant in internal/api with the comment `// SomeArgs -> SomeResult`")
	for _, state := range model.CommandStates() {
		assert.Contains(t, g.schemas["Command"].Properties["state"].Enum, string(state))
	}

	var tail bytes.Buffer
	enc := yaml.NewEncoder(&tail)
	enc.SetIndent(2)
	require.NoError(t, enc.Encode(map[string]any{"components": map[string]any{"schemas": g.schemas}}))
	want := head + marker + strings.TrimPrefix(tail.String(), "components:\n")
	spec, err := openapi3.NewLoader().LoadFromData([]byte(want))
	require.NoError(t, err)
	require.NoError(t, spec.Validate(t.Context()))
	if os.Getenv("UPDATE") != "" {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
	} else if want != string(have) {
		t.Error("docs/openapi.yaml is out of date; run `UPDATE=1 go test ./test/openapi`")
	}
}
