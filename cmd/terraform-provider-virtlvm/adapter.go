package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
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
	// replacements returns the changed attributes that force a replacement.
	replacements(ctx context.Context, c *cluster, ch change[M]) ([]string, error)
	// planCreate and planUpdate complete ch.next, and refuse what would fail. For planCreate, ch.prior is what it replaces, or nil.
	planCreate(ctx context.Context, c *cluster, ch change[M]) error
	planUpdate(ctx context.Context, c *cluster, ch change[M]) error
	planDelete(ctx context.Context, c *cluster, prior M) error
	// remember updates the history after a configuration was applied.
	remember(h *history, prior, config M)
	// create and update take m from the plan to what they have reached. A new object has no ID until it exists.
	create(ctx context.Context, c *cluster, m *M) error
	update(ctx context.Context, c *cluster, reached *M, next M) error
	// read refreshes m, which has only its ID after an import. It returns errGone only if that is certain.
	read(ctx context.Context, c *cluster, m *M) error
	delete(ctx context.Context, c *cluster, m M) error
}

// change is what the methods that plan get.
type change[M any] struct {
	prior, next *M
	config      M
	history     history
	// complete is set if no value of the configuration depends on something that does not exist yet.
	complete bool
}

var errGone = errors.New("it does not exist")

func unlessGone(err error) error {
	if errors.Is(err, errGone) {
		return nil
	}
	return err
}

// adapter implements the interfaces of the framework for a kind.
type adapter[M any] struct {
	name    string
	kind    kind[M]
	cluster *cluster
}

func (a *adapter[M]) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + a.name
}

func (a *adapter[M]) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = a.kind.schema()
	resp.Schema.Version = 1
	resp.Schema.Blocks = map[string]schema.Block{"timeouts": timeouts.Block(ctx, timeouts.Opts{
		Create: true, CreateDescription: "Such as `30m`. By default there is no limit.",
		Read: true, ReadDescription: "For a refresh.",
		Update: true, UpdateDescription: "For a change in place.",
		Delete: true, DeleteDescription: "It counts once it has been applied.",
	})}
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

// doWithin is do with a limit from the block timeouts. By default there is none.
func (a *adapter[M]) doWithin(
	ctx context.Context, d *diag.Diagnostics, from attributeSource, verb string, method func(context.Context) error,
) {
	var block timeouts.Value
	d.Append(from.GetAttribute(ctx, path.Root("timeouts"), &block)...)
	limitOf := map[string]func(context.Context, time.Duration) (time.Duration, diag.Diagnostics){
		"create": block.Create, "read": block.Read, "update": block.Update, "destroy": block.Delete,
	}
	limit, problems := limitOf[verb](ctx, math.MaxInt64)
	d.Append(problems...)
	a.do(ctx, d, verb, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		err := method(ctx)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("the timeout of %s has passed, but a command that has begun continues: %w", limit, err)
		}
		return err
	})
}

type attributeSource interface {
	GetAttribute(ctx context.Context, at path.Path, target any) diag.Diagnostics
}

// predecessor is an object that may be replaced. OpenTofu then plans a second time, without the state but with the private
// state of the first plan. That is the only sign of -replace and replace_triggered_by.
type predecessor[M any] struct {
	state   M
	changed []string // the attributes that force the replacement
}

func (a *adapter[M]) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	d := &resp.Diagnostics
	ch := change[M]{history: readHistory(ctx, req.Private, d), complete: req.Config.Raw.IsFullyKnown()}
	if !req.State.Raw.IsNull() {
		d.Append(req.State.Get(ctx, &ch.prior)...)
	}
	if req.Plan.Raw.IsNull() {
		if ch.prior != nil {
			a.do(ctx, d, "destroy", func(ctx context.Context) error { return a.kind.planDelete(ctx, a.cluster, *ch.prior) })
		}
		return
	}
	d.Append(req.Config.Get(ctx, &ch.config)...)
	d.Append(req.Plan.Get(ctx, &ch.next)...)
	a.do(ctx, d, "plan", func(ctx context.Context) error {
		if ch.prior == nil {
			return a.planCreate(ctx, ch, readPrivate[string](ctx, req.Private, priorKey, d))
		}
		var id string
		d.Append(req.State.GetAttribute(ctx, path.Root("id"), &id)...)
		return a.planChange(ctx, ch, a.name+" "+id, resp)
	})
	if !d.HasError() {
		d.Append(resp.Plan.Set(ctx, ch.next)...)
	}
}

// planChange plans an update, or asks for a replacement. key identifies the object.
func (a *adapter[M]) planChange(ctx context.Context, ch change[M], key string, resp *resource.ModifyPlanResponse) error {
	changed, err := a.kind.replacements(ctx, a.cluster, ch)
	if err != nil {
		return err
	}
	a.cluster.priors.Store(key, predecessor[M]{*ch.prior, changed})
	resp.Diagnostics.Append(resp.Private.SetKey(ctx, priorKey, encode(key))...)
	if len(changed) == 0 {
		return a.kind.planUpdate(ctx, a.cluster, ch)
	}
	for _, name := range changed {
		resp.RequiresReplace.Append(path.Root(name))
	}
	return replacementError(changed, a.announceReplacement(ctx, ch))
}

// announceReplacement gives the warnings of a replacement in its first plan, because OpenTofu discards those of the second.
func (a *adapter[M]) announceReplacement(ctx context.Context, ch change[M]) error {
	if !ch.complete {
		warn(ctx, "the successor has values that are known only during apply, and cannot be checked fully")
	}
	return a.kind.planDelete(ctx, a.cluster, *ch.prior)
}

func replacementError(changed []string, err error) error {
	if err != nil && len(changed) > 0 {
		return fmt.Errorf("a change of %s needs a replacement, but %w", strings.Join(changed, " and "), err)
	}
	return err
}

// planCreate checks a creation, and the deletion of the object with a key, if there is one.
func (a *adapter[M]) planCreate(ctx context.Context, ch change[M], key string) error {
	stored, _ := a.cluster.priors.Load(key)
	old, replaces := stored.(predecessor[M])
	if !replaces {
		return a.kind.planCreate(ctx, a.cluster, ch)
	}
	ch.prior = &old.state
	if len(old.changed) == 0 { // otherwise the first plan has checked it
		if err := a.kind.planDelete(ctx, a.cluster, old.state); err != nil {
			return err
		}
	}
	return replacementError(old.changed, a.kind.planCreate(ctx, a.cluster, ch))
}

// Create also stores an object that it has not completed, which the next run then replaces.
func (a *adapter[M]) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	a.cluster.survey.hasChanged.Store(true)
	var m, config M
	resp.Diagnostics.Append(req.Plan.Get(ctx, &m)...)
	resp.Diagnostics.Append(req.Config.Get(ctx, &config)...)
	var h history
	a.kind.remember(&h, config, config)
	resp.Diagnostics.Append(h.write(ctx, resp.Private)...)
	a.doWithin(ctx, &resp.Diagnostics, req.Plan, "create", func(ctx context.Context) error {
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
	a.cluster.survey.hasChanged.Store(true)
	var reached, next, config M
	resp.Diagnostics.Append(req.State.Get(ctx, &reached)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	resp.Diagnostics.Append(req.Config.Get(ctx, &config)...)
	h := readHistory(ctx, req.Private, &resp.Diagnostics)
	a.kind.remember(&h, reached, config)
	a.doWithin(ctx, &resp.Diagnostics, req.Plan, "update", func(ctx context.Context) error {
		err := a.kind.update(ctx, a.cluster, &reached, next)
		resp.Diagnostics.Append(store(ctx, &resp.State, reached)...)
		if err == nil {
			resp.Diagnostics.Append(h.write(ctx, resp.Private)...)
		}
		return err
	})
}

// store sets the state. What a failure has left unknown becomes null.
func store(ctx context.Context, state *tfsdk.State, m any) diag.Diagnostics {
	d := state.Set(ctx, m)
	raw, err := tftypes.Transform(state.Raw, func(_ *tftypes.AttributePath, v tftypes.Value) (tftypes.Value, error) {
		if !v.IsKnown() {
			return tftypes.NewValue(v.Type(), nil), nil
		}
		return v, nil
	})
	if err != nil {
		d.AddError("Cannot store the state", err.Error())
		return d
	}
	state.Raw = raw
	return d
}

func (a *adapter[M]) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	a.cluster.survey.hasRefreshed.Store(true)
	var m M
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	a.doWithin(ctx, &resp.Diagnostics, req.State, "read", func(ctx context.Context) error {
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
	a.cluster.survey.hasChanged.Store(true)
	var m M
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	a.doWithin(ctx, &resp.Diagnostics, req.State, "destroy", func(ctx context.Context) error {
		return unlessGone(a.kind.delete(ctx, a.cluster, m))
	})
}

func (*adapter[M]) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	resource.ImportStatePassthroughID(ctx, path.Root("id"), req, resp)
	resp.Diagnostics.Append(resp.Private.SetKey(ctx, importedKey, []byte("true"))...)
	resp.Diagnostics.Append(history{}.write(ctx, resp.Private)...)
}
