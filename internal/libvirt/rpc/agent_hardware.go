package rpc

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// agent sends a request of qga/qapi-schema.json to the agent of a guest, and returns the reply. The guest controls that.
type agent func(request string) (reply string, _ error)

func agentOf(l *libvirt.Libvirt, dom libvirt.Domain) agent {
	const seconds = 5
	return func(request string) (string, error) {
		reply, err := l.QEMUDomainAgentCommand(dom, request, seconds, 0)
		if err != nil {
			return "", err
		}
		if len(reply) == 0 {
			return "", errors.New("the guest agent has not replied")
		}
		return reply[0], nil
	}
}

// run decodes the result of a command into a pointer, unless that is nil.
func (a agent) run(command string, arguments map[string]any, result any) error {
	request, _ := json.Marshal(struct {
		Execute   string         `json:"execute"`
		Arguments map[string]any `json:"arguments,omitempty"`
	}{command, arguments})
	reply, err := a(string(request))
	if err != nil {
		return err
	}
	envelope := struct {
		Return any `json:"return"`
	}{result}
	if err := json.Unmarshal([]byte(reply), &envelope); err != nil {
		return fmt.Errorf("the guest agent's reply to %s is invalid: %w", command, err)
	}
	return nil
}

type guestCPU struct {
	ID     int  `json:"logical-id"`
	Online bool `json:"online"`
}

type guestBlock struct {
	Index  uint64 `json:"phys-index"`
	Online bool   `json:"online"`
}

// guestHardware is the CPUs and the blocks of memory that an operating system knows.
type guestHardware struct {
	cpus      []guestCPU
	blocks    []guestBlock
	blockSize int64 // bytes
}

func (a agent) hardware() (guestHardware, error) {
	const largestBlock = 1 << 40 // so that no sum overflows
	var seen guestHardware
	if err := a.run("guest-get-vcpus", nil, &seen.cpus); err != nil {
		return guestHardware{}, err
	}
	var block struct {
		Size int64 `json:"size"`
	}
	hasBlocks := a.run("guest-get-memory-block-info", nil, &block) == nil // only Linux has them
	if !hasBlocks || block.Size <= 0 || block.Size > largestBlock {
		return seen, nil
	}
	seen.blockSize = block.Size
	if err := a.run("guest-get-memory-blocks", nil, &seen.blocks); err != nil {
		return guestHardware{}, err
	}
	return seen, nil
}

func (h guestHardware) online() (size api.GuestSize) {
	for _, cpu := range h.cpus {
		if cpu.Online {
			size.CPUs++
		}
	}
	for _, block := range h.blocks {
		if block.Online {
			size.Memory += h.blockSize
		}
	}
	return size
}

// activate brings online what is offline.
func (a agent) activate(seen guestHardware) (failed error) {
	var cpus []guestCPU
	for _, cpu := range seen.cpus {
		if !cpu.Online {
			cpus = append(cpus, guestCPU{ID: cpu.ID, Online: true})
		}
	}
	if len(cpus) > 0 {
		failed = a.run("guest-set-vcpus", map[string]any{"vcpus": cpus}, nil)
	}

	var blocks []guestBlock
	for _, block := range seen.blocks {
		if !block.Online {
			blocks = append(blocks, guestBlock{Index: block.Index, Online: true})
		}
	}
	if len(blocks) > 0 {
		failed = errors.Join(failed, a.run("guest-set-memory-blocks", map[string]any{"mem-blocks": blocks}, nil))
	}
	return failed
}
