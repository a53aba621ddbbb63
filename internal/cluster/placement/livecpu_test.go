package placement

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
)

// release is a hypervisor whose trials have a fixed result.
type release struct {
	qemu   uint64
	vendor string
	trial  error
}

func (r release) Platform(context.Context) (platform.Host, error) {
	return platform.Host{Type: "kvm", QEMU: r.qemu * 1_000_000, CPU: "<cpu><vendor>" + r.vendor + "</vendor></cpu>"}, nil
}
func (release) Provides(context.Context, platform.Virtual) error   { return nil }
func (r release) TryStart(context.Context, platform.Virtual) error { return r.trial }

func TestLiveCPU(t *testing.T) {
	const guest = "<domain type='kvm'><vcpu>2</vcpu><cpu check='full'><topology sockets='%d' cores='%d' threads='1'/></cpu></domain>"
	refusal := errors.New("extra features: ht")
	source := Local{Name: "a", Hypervisor: release{qemu: 7, vendor: "Intel"}}
	for name, tt := range map[string]struct {
		cores           int
		to              release
		refused, warned bool
	}{
		"same release":    {cores: 2, to: release{7, "Intel", refusal}},
		"newer QEMU":      {cores: 2, to: release{10, "Intel", refusal}, refused: true},
		"two sockets":     {cores: 1, to: release{10, "Intel", refusal}},
		"patched libvirt": {cores: 2, to: release{10, "Intel", nil}},
		"other vendor":    {cores: 1, to: release{7, "AMD", nil}, warned: true},
	} {
		peers := api.CallerFunc(func(ctx context.Context, _, _ string, in, out any) (err error) {
			*out.(*Hardware), err = Local{Hypervisor: tt.to}.Hardware(ctx, "a", in.([]platform.Needs))
			return err
		})
		var warnings []api.Warning
		err := source.CheckLiveCPU(api.CollectWarnings(t.Context(), &warnings), peers, "b", fmt.Appendf(nil, guest, 2/tt.cores, tt.cores))
		assert.Equal(t, tt.refused, err != nil, "%s: %v", name, err)
		assert.Equal(t, tt.warned, len(warnings) > 0, name)
	}
}

func TestUnansweredTrialIsNoSuccess(t *testing.T) {
	guest := []byte("<domain type='kvm'><vcpu>2</vcpu><cpu check='full'><topology sockets='1' cores='2' threads='1'/></cpu></domain>")
	peers := api.CallerFunc(func(ctx context.Context, _, _ string, in, out any) (err error) {
		needs := in.([]platform.Needs)
		if needs[0].TrialCPU != "" {
			return errors.New("timeout")
		}
		*out.(*Hardware), err = Local{Hypervisor: release{qemu: 10, vendor: "Intel"}}.Hardware(ctx, "a", needs)
		return err
	})
	source := Local{Name: "a", Hypervisor: release{qemu: 7, vendor: "Intel"}}
	assert.ErrorContains(t, source.CheckLiveCPU(t.Context(), peers, "b", guest), "cannot determine whether b can receive")
}

// processor is a hypervisor whose CPU has the features of all older generations.
type processor struct {
	release
	generation int
}

func (p processor) Platform(context.Context) (platform.Host, error) {
	return platform.Host{Type: "kvm", CPU: fmt.Sprintf("<cpu><model>%d</model></cpu>", p.generation)}, nil
}

func (p processor) Provides(_ context.Context, needs platform.Virtual) error {
	var generation int
	_, _ = fmt.Sscanf(needs.CPU, "<cpu><model>%d<", &generation)
	if generation > p.generation {
		return errors.New("it lacks the feature avx2")
	}
	return nil
}

func TestPassedThroughCPUNeedsItsFeatures(t *testing.T) {
	guest := []byte("<domain type='kvm'><cpu mode='host-passthrough'/></domain>")
	source := Local{Name: "a", Hypervisor: processor{generation: 2}}
	migrateTo := func(generation int, silence error) error {
		peers := api.CallerFunc(func(ctx context.Context, _, _ string, in, out any) (err error) {
			*out.(*Hardware), err = Local{Hypervisor: processor{generation: generation}}.Hardware(ctx, "a", in.([]platform.Needs))
			return errors.Join(err, silence)
		})
		return source.CheckLiveCPU(t.Context(), peers, "b", guest)
	}

	assert.ErrorContains(t, migrateTo(1, nil), "it lacks the feature avx2; choose another host")
	assert.NoError(t, migrateTo(2, nil))
	assert.NoError(t, migrateTo(3, nil))
	assert.ErrorContains(t, migrateTo(2, errors.New("timeout")), "cannot determine whether b has the guest's CPU")
}

func TestHostOfTheSameVendorIsPreferred(t *testing.T) {
	other := &Candidate{Host: "amd", Fits: []Fit{{Free: 100, Risk: vendorRisk("Intel", "AMD")}}}
	same := &Candidate{Host: "intel", Fits: []Fit{{Free: 1}}}
	assert.Equal(t, "intel", Survey{other, same}.Choose(0, Rules{}).Host)
	assert.Contains(t, Survey{other}.Choose(0, Rules{}).Reason(), "from Intel to AMD")
}
