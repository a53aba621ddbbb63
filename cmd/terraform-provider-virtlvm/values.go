package main

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework-validators/setvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int64default"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

// The functions of this file convert between values of the framework and those of Go. Where the API does not tell an empty
// value from an absent one, they keep what the configuration has.

func known(v attr.Value) bool { return !v.IsNull() && !v.IsUnknown() }

// kept returns the value of the state for an attribute that the configuration omits.
func kept[V attr.Value](config, prior, next V) V {
	if config.IsNull() {
		return prior
	}
	return next
}

func text(prior types.String, now string) types.String {
	if now == "" && (!known(prior) || prior.ValueString() != "") {
		return types.StringNull()
	}
	return types.StringValue(now)
}

func number(prior types.Int64, now int) types.Int64 {
	if now == 0 && (!known(prior) || prior.ValueInt64() != 0) {
		return types.Int64Null()
	}
	return types.Int64Value(int64(now))
}

func intOf(v types.Int64) int { return int(v.ValueInt64()) }

// elements returns those of a list or set, or none while one is unknown.
func elements[E any](v interface {
	attr.Value
	ElementsAs(context.Context, any, bool) diag.Diagnostics
},
) (all []E) {
	if !known(v) || v.ElementsAs(context.Background(), &all, false).HasError() {
		return nil
	}
	return all
}

func setOf[E any](prior types.Set, elementType attr.Type, now []E) types.Set {
	if len(now) == 0 && (!known(prior) || len(prior.Elements()) > 0) {
		return types.SetNull(elementType)
	}
	return must(types.SetValueFrom(context.Background(), elementType, append([]E{}, now...)))
}

func listOf[E any](elementType attr.Type, now []E) types.List {
	return must(types.ListValueFrom(context.Background(), elementType, append([]E{}, now...)))
}

const mebibyte = 1 << 20

func parseSize(text string) (int64, error) {
	size, err := parse.Size(text)
	if err == nil && (size.Sign != 0 || size.Unitless || size.Bytes%mebibyte != 0) {
		err = fmt.Errorf("invalid size %q; specify whole mebibytes with a binary unit, such as 512M or 20G", text)
	}
	return size.Bytes, err
}

// bytesOf returns 0 for a size that is null or unknown.
func bytesOf(v types.String) int64 {
	size, err := parseSize(v.ValueString())
	if err != nil { // the validator has refused any other such value
		return 0
	}
	return size
}

// sizeText keeps the spelling of the state if that is the same size, or one that LVM has rounded up to it by less than slack.
func sizeText(prior types.String, now, slack int64) types.String {
	switch excess := now - bytesOf(prior); {
	case now == 0 && prior.IsUnknown():
		return types.StringNull()
	case now == 0, known(prior) && (excess == 0 || excess > 0 && excess < slack):
		return prior
	case now%(1<<30) == 0:
		return types.StringValue(fmt.Sprint(now>>30, "G"))
	}
	return types.StringValue(fmt.Sprint((now+mebibyte-1)/mebibyte, "M"))
}

// extentSize is LVM's default.
const extentSize = 4 * mebibyte

func checkGrowth(what string, prior, next types.String) error {
	if known(next) && bytesOf(next) < bytesOf(prior) {
		return fmt.Errorf("%s would shrink from %s to %s and lose data; specify at least %[2]s", what, prior.ValueString(), next.ValueString())
	}
	return nil
}

// plannedSize keeps the size of the state if the configuration omits it, or only spells it differently. See sizeText for slack.
func plannedSize(config, prior types.String, slack int64) types.String {
	if config.IsNull() || known(config) && known(prior) && sizeText(config, bytesOf(prior), slack).Equal(config) {
		return prior
	}
	return config
}

// canonical returns a text in place of a value, unless that is null or has an unknown part.
func canonical(v attr.Value, text string) types.String {
	switch {
	case v.IsNull():
		return types.StringNull()
	case !fullyKnown(v):
		return types.StringUnknown()
	}
	return types.StringValue(text)
}

func flagText(v types.Bool) types.String { return canonical(v, v.String()) }

func fullyKnown(v attr.Value) bool {
	raw, err := v.ToTerraformValue(context.Background())
	return err == nil && raw.IsFullyKnown()
}

// filled returns a planned value, or the actual one if the plan has left it unknown.
func filled(planned types.String, actual string) types.String {
	if planned.IsUnknown() {
		return text(planned, actual)
	}
	return planned
}

// must is for a conversion that fails only if a struct does not match its schema.
func must[V any](v V, d diag.Diagnostics) V {
	if d.HasError() {
		panic(d)
	}
	return v
}

// encode returns the JSON of plain data.
func encode(v any) []byte {
	doc, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return doc
}

// check is a validator of strings.
type check func(string) error

func (check) Description(context.Context) string { return "" }

func (check) MarkdownDescription(context.Context) string { return "" }

func (c check) ValidateString(_ context.Context, req validator.StringRequest, resp *validator.StringResponse) {
	if !known(req.ConfigValue) {
		return
	}
	if err := c(req.ConfigValue.ValueString()); err != nil {
		resp.Diagnostics.AddAttributeError(req.Path, "Invalid value", err.Error())
	}
}

func checked(c check) []validator.String { return []validator.String{c} }

func oneOf(values ...string) []validator.String {
	return []validator.String{stringvalidator.OneOf(values...)}
}

func matching(pattern, expected string) []validator.String {
	return []validator.String{stringvalidator.RegexMatches(regexp.MustCompile(pattern), "must be "+expected)}
}

func between(low, high int64) []validator.Int64 {
	return []validator.Int64{int64validator.Between(low, high)}
}

func sizeAttribute(description string) schema.StringAttribute {
	return schema.StringAttribute{Optional: true, Computed: true, Description: description, Validators: checked(func(text string) error {
		_, err := parseSize(text)
		return err
	})}
}

func flagAttribute(fallback bool, description string) schema.BoolAttribute {
	description += fmt.Sprintf(" Defaults to `%t`.", fallback)
	return schema.BoolAttribute{Optional: true, Computed: true, Default: booldefault.StaticBool(fallback), Description: description}
}

func numberAttribute(fallback, low, high int64, description string) schema.Int64Attribute {
	description += fmt.Sprintf(" Defaults to `%d`.", fallback)
	return schema.Int64Attribute{
		Optional: true, Computed: true, Default: int64default.StaticInt64(fallback), Validators: between(low, high), Description: description,
	}
}

func setAttribute(description string, each ...validator.String) schema.SetAttribute {
	return schema.SetAttribute{
		ElementType: types.StringType, Optional: true, Description: description,
		Validators: []validator.Set{setvalidator.NoNullValues(), setvalidator.ValueStringsAre(each...)},
	}
}

func checkTag(tag string) error { return api.CheckTags(tag) }
