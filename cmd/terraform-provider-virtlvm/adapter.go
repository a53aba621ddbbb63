package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"virtlvm/internal/api"
)

// kind is a type of resource whose attributes are the struct M.
type kind[M any] interface {
	schema() schema.Schema
	// plan completes next, and returns the attributes that force a replacement. prior is nil for a new object.
	plan(ctx context.Context, c *cluster, ch change[M]) (replace []string, _ error)
	// planDelete refuses a deletion that would fail.
	planDelete(prior M) error
	// create and update take m from the plan to what they have reached. A new object has no ID until it exists.
	create(ctx context.Context, c *cluster, m *M) error
	update(ctx context.Context, c *cluster, reached *M, next M) error
	// read refreshes m, which has only its ID after an import. It returns errGone only if that is certain.
	read(ctx context.Context, c *cluster, m *M) error
	delete(ctx context.Context, c *cluster, m M) error
}

// change is what plan gets.
type change[M any] struct {
	prior, next *M
	config      M
	// imported is set for an object whose arguments at creation are unknown.
	imported bool
	// complete is set if no value of the configuration depends on something that does not exist yet.
	complete bool
}

var errGone = errors.New("it does not exist")

// adapter implements the interfaces of the framework for a kind.
type adapter[M any] struct {
	name    string
	kind    kind[M]
	cluster *cluster
}

// importedKey is that of change.imported in the private state.
const importedKey = "imported"

func (a *adapter[M]) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + a.name
}

func (a *adapter[M]) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = a.kind.schema()
	resp.Schema.Version = 1
}

func (a *adapter[M]) Configure(_ context.Context, req resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	a.cluster, _ = req.ProviderData.(*cluster) // there is none during a validation
}

// do runs a method of the kind, unless decoding has failed, and reports its warnings and its error.
func (a *adapter[M]) do(ctx context.Context, d *diag.Diagnostics, verb string, method func(context.Context) error) {
	if d.HasError() {
		return
	}
	var warnings []api.Warning
	err := method(api.CollectWarnings(ctx, &warnings))
	for _, w := range warnings {
		d.AddWarning(w.Message, "")
	}
	if err != nil {
		d.AddError("Cannot "+verb+" the "+strings.ReplaceAll(a.name, "_", " "), err.Error())
	}
}

func (a *adapter[M]) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	imported, _ := req.Private.GetKey(ctx, importedKey)
	ch, d := change[M]{imported: imported != nil, complete: req.Config.Raw.IsFullyKnown()}, &resp.Diagnostics
	if !req.State.Raw.IsNull() {
		d.Append(req.State.Get(ctx, &ch.prior)...)
	}
	if req.Plan.Raw.IsNull() {
		if ch.prior != nil {
			a.do(ctx, d, "destroy", func(context.Context) error { return a.kind.planDelete(*ch.prior) })
		}
		return
	}
	d.Append(req.Config.Get(ctx, &ch.config)...)
	d.Append(req.Plan.Get(ctx, &ch.next)...)
	a.do(ctx, d, "plan", func(ctx context.Context) error {
		replace, err := a.kind.plan(ctx, a.cluster, ch)
		for _, name := range replace {
			resp.RequiresReplace.Append(path.Root(name))
		}
		if err == nil && len(replace) > 0 {
			if err = a.kind.planDelete(*ch.prior); err != nil {
				err = fmt.Errorf("a change of %s needs a replacement, but %w", strings.Join(replace, " and "), err)
			}
		}
		d.Append(resp.Plan.Set(ctx, ch.next)...)
		return err
	})
}

// Create also stores an object that it has not completed, which the next run then replaces.
func (a *adapter[M]) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	var m M
	resp.Diagnostics.Append(req.Plan.Get(ctx, &m)...)
	a.do(ctx, &resp.Diagnostics, "create", func(ctx context.Context) error {
		err := a.kind.create(ctx, a.cluster, &m)
		if _, exists := errors.AsType[incomplete](err); err == nil || exists {
			resp.Diagnostics.Append(store(ctx, &resp.State, m)...)
		}
		return err
	})
}

// incomplete is an error after which the new object exists.
type incomplete struct{ error }

func (a *adapter[M]) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	var reached, next M
	resp.Diagnostics.Append(req.State.Get(ctx, &reached)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	a.do(ctx, &resp.Diagnostics, "update", func(ctx context.Context) error {
		err := a.kind.update(ctx, a.cluster, &reached, next)
		resp.Diagnostics.Append(store(ctx, &resp.State, reached)...)
		return err
	})
}

// store sets the state. What a failure has left unknown becomes null.
func store(ctx context.Context, state *tfsdk.State, m any) diag.Diagnostics {
	d := state.Set(ctx, m)
	state.Raw, _ = tftypes.Transform(state.Raw, func(_ *tftypes.AttributePath, v tftypes.Value) (tftypes.Value, error) {
		if !v.IsKnown() {
			return tftypes.NewValue(v.Type(), nil), nil
		}
		return v, nil
	})
	return d
}

func (a *adapter[M]) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var m M
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	a.do(ctx, &resp.Diagnostics, "read", func(ctx context.Context) error {
		switch err := a.kind.read(ctx, a.cluster, &m); {
		case errors.Is(err, errGone):
			resp.State.RemoveResource(ctx)
		case err != nil:
			return err
		default:
			resp.Diagnostics.Append(resp.State.Set(ctx, m)...)
		}
		return nil
	})
}

func (a *adapter[M]) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	var m M
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	a.do(ctx, &resp.Diagnostics, "destroy", func(ctx context.Context) error {
		if err := a.kind.delete(ctx, a.cluster, m); !errors.Is(err, errGone) {
			return err
		}
		return nil
	})
}

func (*adapter[M]) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	resource.ImportStatePassthroughID(ctx, path.Root("id"), req, resp)
	resp.Diagnostics.Append(resp.Private.SetKey(ctx, importedKey, []byte("true"))...)
}
