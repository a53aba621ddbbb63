package main

import (
	"context"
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
	ElementsAs(context.Context, any, bool) diag.Diagnostics
},
) (all []E) {
	if v.ElementsAs(context.Background(), &all, false).HasError() {
		return nil
	}
	return all
}

func setOf[E any](prior types.Set, elementType attr.Type, now []E) types.Set {
	if len(now) == 0 && (!known(prior) || len(prior.Elements()) > 0) {
		return types.SetNull(elementType)
	}
	set, _ := types.SetValueFrom(context.Background(), elementType, append([]E{}, now...)) // the types match
	return set
}

func listOf[E any](elementType attr.Type, now []E) types.List {
	list, _ := types.ListValueFrom(context.Background(), elementType, append([]E{}, now...)) // the types match
	return list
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
	size, _ := parseSize(v.ValueString())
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

// creationChange reports whether an argument that counts only at the creation asks for another object. Its removal does not,
// and neither does its first value after an import.
func creationChange(prior, next attr.Value, imported bool) bool {
	unset := prior.IsNull() && (imported || next.Equal(types.BoolValue(false)))
	return !next.IsNull() && !unset && !prior.Equal(next)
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
	return schema.BoolAttribute{Optional: true, Computed: true, Default: booldefault.StaticBool(fallback), Description: description}
}

func numberAttribute(fallback, low, high int64, description string) schema.Int64Attribute {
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
