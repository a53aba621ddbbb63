package domain

import (
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// DefaultPoolDirs lists libvirt's storage pool directories: the running pools, which apply when a guest starts, and
// the persistent definitions.
func DefaultPoolDirs() []string { return []string{"/run/libvirt/storage", "/etc/libvirt/storage"} }

// Locate converts a storage pool volume to a path, as libvirt does when a guest starts. Pools outside this host's
// devices and files (rbd, gluster, SCSI and iSCSI disks, ...) yield an empty source. A relative path becomes absolute.
func (r *Resolver) Locate(s Source) (Source, error) {
	if s.Path != "" && !strings.HasPrefix(s.Path, "/") {
		s.Path = "/" + s.Path // the working directory of libvirt and QEMU
	}
	if s.Path != "" || s.Pool == "" {
		return s, nil
	}
	path, err := r.poolPath(s.Pool, s.Volume)
	if err != nil {
		return s, candidateError{fmt.Errorf("cannot find %s: %w", s, err), Ref{LV: s.Volume}}
	}
	s.Path, s.Pool, s.Volume = path, "", ""
	return s, nil
}

func (r *Resolver) poolPath(name, vol string) (string, error) {
	if strings.HasPrefix(vol, "/") { // a volume's key is its path
		return vol, nil
	}
	if vol == "" || vol == "." || vol == ".." || strings.Contains(vol, "/") {
		return "", errors.New("invalid volume name")
	}
	pool, err := r.pool(name)
	if err != nil {
		return "", err
	}
	switch pool.Type {
	case "logical":
		vg := sourceVG(pool)
		if !validName(vg) || !validName(vol) {
			return "", fmt.Errorf("%q is not a valid logical volume name", vg+"/"+vol)
		}
		return "/dev/" + vg + "/" + vol, nil
	case "dir", "fs", "netfs", "vstorage", "disk":
		if pool.Target == nil || !strings.HasPrefix(pool.Target.Path, "/") {
			return "", fmt.Errorf("the pool (type %q) has no target path", pool.Type)
		}
		return pool.Target.Path + "/" + vol, nil
	case "scsi", "iscsi", "iscsi-direct", "mpath", "rbd", "sheepdog", "gluster", "zfs":
		// These volumes are whole disks or remote. In the first three types, volume names are not file names in the
		// target path.
		return "", nil
	}
	return "", fmt.Errorf("unknown pool type %q", pool.Type)
}

// PoolVG returns the volume group of a logical pool, or "" for any other or an unreadable pool.
func (r *Resolver) PoolVG(name string) string {
	if name == "" {
		return ""
	}
	pool, err := r.pool(name)
	if err != nil || pool.Type != "logical" {
		return ""
	}
	return sourceVG(pool)
}

func sourceVG(pool *libvirtxml.StoragePool) string {
	if pool.Source != nil && pool.Source.Name != "" {
		return pool.Source.Name
	}
	return pool.Name // libvirt's default
}

// pool reads a pool's definition: <pool>, inside <poolstate> for a running one.
func (r *Resolver) pool(name string) (*libvirtxml.StoragePool, error) {
	if name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		return nil, errors.New("invalid storage pool name")
	}
	dirs := r.PoolDirs
	if dirs == nil {
		dirs = DefaultPoolDirs()
	}
	for _, dir := range dirs {
		doc, err := os.ReadFile(r.Root + dir + "/" + name + ".xml")
		if missing(err) {
			continue
		}
		var pool *libvirtxml.StoragePool
		if err == nil {
			pool, err = parsePool(doc)
		}
		if err == nil && pool.Name != name {
			err = fmt.Errorf("it defines pool %q", pool.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the definition %q: %w", dir+"/"+name+".xml", pathReason(err))
		}
		return pool, nil
	}
	return nil, errors.New("the pool is not defined on this host; define it with 'virsh pool-define'")
}

func parsePool(doc []byte) (*libvirtxml.StoragePool, error) {
	d, err := newDocument(doc)
	if err != nil {
		return nil, err
	}
	var pool *libvirtxml.StoragePool
	read := func(e xml.StartElement) error {
		if e.Name.Local != "pool" || pool != nil {
			return d.dec.Skip()
		}
		pool = &libvirtxml.StoragePool{}
		return d.dec.DecodeElement(pool, &e)
	}
	err = d.root(func(e xml.StartElement) error {
		if e.Name.Local == "poolstate" {
			return d.children(read)
		}
		return read(e)
	})
	if err == nil && pool == nil {
		err = errors.New("missing <pool> element")
	}
	return pool, err
}

// LogicalPool reads a pool's definition or state. vg is empty for a pool of another type.
func LogicalPool(doc []byte) (name, vg string, err error) {
	pool, err := parsePool(doc)
	if err != nil || pool.Type != "logical" {
		return "", "", err
	}
	return pool.Name, sourceVG(pool), nil
}
