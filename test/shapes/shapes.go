// Package shapes describes guests as other tools and earlier releases define them. The matrix of package scenario runs
// every command on each, and the random administrator draws its guests from them.
//
// The definitions are in the directory xml. They have little memory and no KVM, and their disks' sources are empty.
package shapes

import (
	"embed"
	"fmt"
	"strings"
	"text/template"

	"libvirt.org/go/libvirtxml"
)

// What the definitions need on each host.
const (
	Bridge     = "br0"
	Pool       = "shapes" // a directory pool
	Secret     = "5ec2e700-0000-4000-8000-00000000005a"
	Passphrase = "shapes"
)

// Shape is a kind of guest.
type Shape struct {
	Name string // also that of its file
	// Images describes the disks that are more than a default image of their format, by target.
	Images     map[string]Image
	Registered bool
}

// Image describes how the image of a disk was created.
type Image struct {
	Options    string // of qemu-img create
	Backing    string // format of a backing image on the same kind of storage
	Compressed bool
	Snapshot   bool   // it has an internal snapshot
	Small      bool   // its LV is smaller than the disk
	Thin       bool   // its LV is small, and has virtlvm's tags
	Template   bool   // its backing image is a template of virtlvm
	File       string // name of its file, if the tool always uses the same
}

// All returns the shapes.
func All() []Shape {
	preallocated := Image{Options: "preallocation=metadata,lazy_refcounts=on"}
	return []Shape{
		{Name: "install-default", Images: map[string]Image{"vda": preallocated}},
		{Name: "install-lvm"},
		{Name: "install-generic", Images: map[string]Image{"hda": {Options: "preallocation=falloc"}}},
		{Name: "install-uefi"},
		{Name: "install-scsi", Images: map[string]Image{"sdb": {Options: "cluster_size=2M"}}},
		{Name: "manager-windows", Images: map[string]Image{"sda": preallocated}},
		{Name: "manager-legacy"},
		{Name: "manager-desktop", Images: map[string]Image{"vda": {Snapshot: true}}},
		{Name: "manager-luks", Images: map[string]Image{"vda": {Options: "encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=1"}}},
		{Name: "manager-pool"},
		{Name: "manager-cluster"},
		{Name: "ovirt-thin", Images: map[string]Image{"sda": {Small: true}}},
		{Name: "ovirt-preallocated"},
		{Name: "ovirt-file", Images: map[string]Image{"sda": {Backing: "raw"}}},
		{Name: "ovirt-template", Images: map[string]Image{"vda": {Options: "compat=0.10", Backing: "qcow2", Small: true}}},
		{Name: "nova-file", Images: map[string]Image{"vda": {Backing: "raw", File: "disk"}}},
		{Name: "nova-lvm"},
		{Name: "nova-cinder"},
		{Name: "cloud-image", Images: map[string]Image{"vda": {Options: "compat=0.10", Compressed: true}}},
		{Name: "handwritten"},
		{Name: "virtlvm-0.1", Images: map[string]Image{"vda": {Thin: true}}, Registered: true},
		{Name: "virtlvm-0.2", Images: map[string]Image{"vda": {Thin: true}}, Registered: true},
		{
			Name: "virtlvm-linked", Registered: true,
			Images: map[string]Image{"vda": {Options: "extended_l2=on", Backing: "qcow2", Template: true, Thin: true}},
		},
	}
}

//go:embed xml
var files embed.FS

// Domain returns the definition of a guest of this shape.
func (s Shape) Domain(name, uuid string) (*libvirtxml.Domain, error) {
	var doc strings.Builder
	var dom libvirtxml.Domain
	t, err := template.ParseFS(files, "xml/parts.tmpl", "xml/"+s.Name+".xml")
	if err == nil {
		err = t.ExecuteTemplate(&doc, s.Name+".xml", map[string]string{"UUID": uuid, "Bridge": Bridge, "Pool": Pool, "Secret": Secret})
	}
	if err == nil {
		err = dom.Unmarshal(doc.String())
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the shape %s: %w", s.Name, err)
	}
	dom.Type, dom.Name, dom.UUID = "qemu", name, uuid
	return &dom, nil
}
