package openapi

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const schemaPrefix = "#/components/schemas/"

// schema is the part of an OpenAPI schema object that is generated, in reading order.
type schema struct {
	Ref           string             `yaml:"$ref,omitempty"`
	Description   string             `yaml:"description,omitempty"`
	Result        string             `yaml:"x-result,omitempty"`
	Type          string             `yaml:"type,omitempty"`
	Format        string             `yaml:"format,omitempty"`
	Enum          []string           `yaml:"enum,omitempty,flow"`
	Items         *schema            `yaml:"items,omitempty,flow"`
	AllOf         []*schema          `yaml:"allOf,omitempty,flow"`
	AnyOf         []*schema          `yaml:"anyOf,omitempty"`
	OneOf         []*schema          `yaml:"oneOf,omitempty"`
	Discriminator map[string]any     `yaml:"discriminator,omitempty"`
	Required      []string           `yaml:"required,omitempty,flow"`
	Additional    any                `yaml:"additionalProperties,omitempty"`
	Properties    map[string]*schema `yaml:"properties,omitempty"`
}

type commandType struct{ name, args, result string }

// generator derives schemas from source code, because reflection cannot read comments.
type generator struct {
	t        *testing.T
	types    map[string]*ast.TypeSpec
	enums    map[string][]string // values of typed constants
	commands map[string]commandType
	schemas  map[string]*schema
}

func newGenerator(t *testing.T, dir string) *generator {
	g := &generator{t, map[string]*ast.TypeSpec{}, map[string][]string{}, map[string]commandType{}, map[string]*schema{}}
	paths, err := filepath.Glob(dir + "/*.go")
	require.NoError(t, err)
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok {
				g.declare(decl)
			}
		}
	}
	return g
}

var (
	commandComment = regexp.MustCompile(`^(\w+Args) -> (\w+)`)
	enumComment    = regexp.MustCompile(`(?i)one of "([^"]+(?:", "[^"]+)*)"`)
)

func (g *generator) declare(decl *ast.GenDecl) {
	for _, spec := range decl.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			spec.Doc = decl.Doc
			g.types[spec.Name.Name] = spec
		case *ast.ValueSpec:
			if len(spec.Values) == 0 {
				continue
			}
			value := strings.Trim(types.ExprString(spec.Values[0]), `"`)
			if m := commandComment.FindStringSubmatch(spec.Comment.Text()); m != nil {
				g.commands[value] = commandType{strings.TrimPrefix(spec.Names[0].Name, "Kind"), m[1], m[2]}
			}
			if typ, ok := spec.Type.(*ast.Ident); ok {
				g.enums[typ.Name] = append(g.enums[typ.Name], value)
			}
		}
	}
}

// ref generates a named type if necessary and returns a reference to it.
func (g *generator) ref(name string) *schema {
	if g.schemas[name] == nil {
		spec, s := g.types[name], &schema{}
		require.NotNil(g.t, spec, "unsupported type %s", name)
		g.schemas[name] = s
		*s = *g.schemaOf(spec.Type)
		s.Description, s.Enum = oneLine(spec.Doc.Text()), g.enums[name]
		if strings.HasSuffix(name, "Args") || strings.HasSuffix(name, "Request") {
			s.Additional = false
		}
	}
	return &schema{Ref: schemaPrefix + name}
}

func (g *generator) schemaOf(expr ast.Expr) *schema {
	switch e := expr.(type) {
	case *ast.StarExpr:
		return g.schemaOf(e.X)
	case *ast.ArrayType:
		if types.ExprString(e.Elt) == "byte" {
			return &schema{Type: "string", Format: "byte"}
		}
		return &schema{Type: "array", Items: g.schemaOf(e.Elt)}
	case *ast.MapType:
		return &schema{Type: "object", Additional: g.schemaOf(e.Value)}
	case *ast.StructType:
		s := &schema{Type: "object", Properties: map[string]*schema{}}
		g.addFields(s, e)
		return s
	}
	switch name := types.ExprString(expr); name {
	case "string":
		return &schema{Type: "string"}
	case "bool":
		return &schema{Type: "boolean"}
	case "int", "int64", "uint64", "time.Duration":
		return &schema{Type: "integer", Format: "int64"}
	case "float64":
		return &schema{Type: "number", Format: "double"}
	case "time.Time":
		return &schema{Type: "string", Format: "date-time"}
	case "json.RawMessage":
		return &schema{Type: "object"}
	default:
		return g.ref(name)
	}
}

func (g *generator) addFields(s *schema, from *ast.StructType) {
	doc := ""
	for _, field := range from.Fields.List {
		if len(field.Names) == 0 {
			g.addFields(s, g.types[types.ExprString(field.Type)].Type.(*ast.StructType))
			continue
		}
		goName := field.Names[0].Name
		if !ast.IsExported(goName) {
			continue
		}
		require.NotNil(g.t, field.Tag, "field %s needs a JSON tag", goName)
		name, options, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
		if name == "-" {
			continue
		}
		if field.Doc != nil || !strings.Contains(doc, " and "+goName+" ") { // "A and B are ..." describes both
			doc = field.Doc.Text()
		}
		p := describe(g.schemaOf(field.Type), oneLine(doc+field.Comment.Text()))
		if p.Type == "integer" || p.Type == "number" {
			assert.NotEmpty(g.t, p.Description, "field %s needs a comment that states its unit", goName)
		}
		s.Properties[name] = p
		if !strings.Contains(options, "omit") {
			s.Required = append(s.Required, name)
		}
	}
}

func describe(s *schema, comment string) *schema {
	if s.Ref != "" && comment != "" { // a reference cannot have siblings
		s = &schema{AllOf: []*schema{s}}
	}
	s.Description = comment
	if m := enumComment.FindStringSubmatch(comment); m != nil && s.Type == "string" {
		s.Enum = strings.Split(m[1], `", "`)
	}
	return s
}

// addCommands turns CommandRequest into a union with one variant per command type.
func (g *generator) addCommands() {
	base, mapping := g.schemas["CommandRequest"], map[string]string{}
	union := &schema{Description: base.Description, Discriminator: map[string]any{"propertyName": "kind", "mapping": mapping}}
	answer := g.schemas["Command"].Properties["answer"]
	for _, kind := range slices.Sorted(maps.Keys(g.commands)) {
		c, variant := g.commands[kind], *base
		variant.Description, variant.Result = "Submits "+kind+". The type of the result is "+c.result+".", c.result
		variant.Properties = maps.Clone(base.Properties)
		variant.Properties["kind"] = &schema{Type: "string", Enum: []string{kind}}
		variant.Properties["args"] = g.ref(c.args)
		g.schemas[c.args].Properties["confirmed"] = &schema{Type: "string", Description: "The digest of a plan, to run that plan or nothing."}
		g.schemas[c.name+"Request"] = &variant
		request, result := g.ref(c.name+"Request"), g.ref(c.result)
		union.OneOf, mapping[kind] = append(union.OneOf, request), request.Ref
		if !slices.ContainsFunc(answer.AnyOf, func(s *schema) bool { return s.Ref == result.Ref }) {
			answer.AnyOf = append(answer.AnyOf, result)
		}
	}
	g.schemas["CommandRequest"] = union
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
