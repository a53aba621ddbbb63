package shapes

import (
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"go.yaml.in/yaml/v3"
)

type schema struct {
	Ref        string `yaml:"$ref"`
	Result     string `yaml:"x-result"`
	Enum       []string
	Properties map[string]schema
}

// GuestCommands returns the command types whose arguments name guests, according to the OpenAPI document at a path.
func GuestCommands(openAPI string) ([]string, error) {
	var doc struct {
		Components struct{ Schemas map[string]schema }
	}
	text, err := os.ReadFile(openAPI)
	if err == nil {
		err = yaml.Unmarshal(text, &doc)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the command types: %w", err)
	}
	kinds := map[string]bool{}
	for _, request := range doc.Components.Schemas {
		if request.Result == "" {
			continue
		}
		args := doc.Components.Schemas[path.Base(request.Properties["args"].Ref)].Properties
		_, one := args["guest"]
		if _, many := args["guests"]; one || many {
			kinds[request.Properties["kind"].Enum[0]] = true
		}
	}
	return slices.Sorted(maps.Keys(kinds)), nil
}
