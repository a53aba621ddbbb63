package platform

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// CPU modes that depend on the host.
const (
	HostModel   = "host-model"
	Passthrough = "host-passthrough"
)

// Generations of CPU models, best first. AMD processors can run Intel's models too, so these serve mixed clusters.
const (
	amdModels   = "EPYC-Turin EPYC-Genoa EPYC-Milan EPYC-Rome EPYC Opteron_G5 Opteron_G4"
	intelModels = "DiamondRapids GraniteRapids SapphireRapids ClearwaterForest SierraForest Icelake-Server Cooperlake Cascadelake-Server " +
		"Skylake-Server Skylake-Client Broadwell Haswell IvyBridge SandyBridge Snowridge Denverton Westmere Nehalem qemu64 kvm64"
)

const (
	// mitigations let a guest protect itself against speculative execution, and most models lack them.
	mitigations = "spec-ctrl stibp ssbd md-clear flush-l1d pcid ibpb ibrs amd-stibp amd-ssbd virt-ssbd sbpb ibpb-brtype"
	nesting     = "vmx svm"
	// withdrawn are features of some models that updates of microcode and kernels have removed.
	withdrawn = "hle rtm mpx"
)

// BestModel returns the best named CPU model that every host can run, or "". A deprecated one is the last resort.
func BestModel(hosts []Host) (fallback string) {
	generations := intelModels
	if All(hosts, func(h Host) bool { return slices.Contains([]string{"AMD", "Hygon"}, parseCPU(h.CPU).Vendor) }) {
		generations = amdModels + " " + intelModels
	}
	var variants []string
	for version := 20; version > 0; version-- {
		variants = append(variants, fmt.Sprint("-v", version))
	}
	variants = append(variants, "-noTSX-IBRS", "-IBRS", "-IBPB", "-noTSX", "") // libvirt before 10.10 has no versions
	for generation := range strings.FieldsSeq(generations) {
		for _, variant := range variants {
			switch model := generation + variant; {
			case !usable(hosts, model):
			case Deprecated(hosts, model):
				fallback = cmp.Or(fallback, model)
			default:
				return model
			}
		}
	}
	return fallback
}

func usable(hosts []Host, model string) bool {
	return len(hosts) > 0 && All(hosts, func(h Host) bool { return slices.Contains(h.Models, model) })
}

func parseCPU(element string) (cpu libvirtxml.DomainCPU) {
	_ = cpu.Unmarshal(element) //nolint:errcheck // a host need not have a model
	return cpu
}

// Features returns the features that a <cpu> element requires.
func Features(element string) (names []string) {
	for _, f := range parseCPU(element).Features {
		if f.Policy == "require" {
			names = append(names, f.Name)
		}
	}
	return names
}

func offered(hosts []Host, feature string) bool {
	return All(hosts, func(h Host) bool {
		return slices.Contains(h.Features, feature) || slices.Contains(Features(h.CPU), feature)
	})
}

// GuestCPU returns the CPU of a new guest (decision 85). request is "[MODEL][,+FEATURE][,-FEATURE]...".
func GuestCPU(hosts []Host, request string) (*libvirtxml.DomainCPU, error) {
	model, policies, err := parseRequest(hosts, request)
	if err != nil {
		return nil, err
	}
	cpu, disabled := &libvirtxml.DomainCPU{Mode: model}, nesting
	if model == "" {
		model, disabled = BestModel(hosts), nesting+" "+withdrawn
	}
	switch {
	case model == Passthrough && hosts[0].Type != "kvm":
		return nil, errors.New("host-passthrough requires KVM; specify another --cpu")
	case model == Passthrough, model == HostModel:
	case model == "":
		return nil, errors.New("no known CPU model is supported by all hosts; specify one from 'virsh domcapabilities' with --cpu")
	case !usable(hosts, model):
		return nil, fmt.Errorf("not every host can run the CPU model %q; the best common one is %s, and 'virsh domcapabilities' lists others", model, cmp.Or(BestModel(hosts), "unknown"))
	default:
		cpu = &libvirtxml.DomainCPU{Mode: "custom", Match: "exact", Check: "none", Model: &libvirtxml.DomainCPUModel{Value: model, Fallback: "forbid"}}
		for name := range strings.FieldsSeq(mitigations) {
			if offered(hosts, name) {
				policies[name] = cmp.Or(policies[name], "optional")
			}
		}
	}
	for name := range strings.FieldsSeq(disabled) {
		policies[name] = cmp.Or(policies[name], "disable")
	}
	for _, name := range slices.Sorted(maps.Keys(policies)) {
		cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature{Policy: policies[name], Name: name})
	}
	return cpu, nil
}

// parseRequest returns the policies by feature. It accepts only features that every libvirt knows.
func parseRequest(hosts []Host, request string) (model string, policies map[string]string, _ error) {
	policies = map[string]string{}
	for i, word := range strings.Fields(strings.ReplaceAll(request, ",", " ")) {
		switch policy, name := map[byte]string{'+': "require", '-': "disable"}[word[0]], word[1:]; {
		case policy == "" && i == 0:
			model = word
		case policy == "", policies[name] != "":
			return "", nil, fmt.Errorf("invalid CPU %q; specify MODEL,+FEATURE,-FEATURE with each feature once", request)
		case offered(hosts, name), policy == "disable" && slices.Contains(strings.Fields(nesting+" "+withdrawn), name):
			policies[name] = policy
		default:
			return "", nil, fmt.Errorf("not every host has the CPU feature %q; see 'virsh domcapabilities'", name)
		}
	}
	return model, policies, nil
}
