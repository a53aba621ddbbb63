<domain>
  <!-- virt-install with an old, compressed cloud image that was copied to an LV as it is -->
  {{template "osinfo" "http://centos.org/centos/7.0"}}
  <memory unit='MiB'>64</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type='block' device='disk'><driver name='qemu' type='qcow2' cache='none'/><source dev=''/><target dev='vda' bus='virtio'/></disk>
    <disk type='block' device='cdrom'><driver name='qemu' type='raw'/><source dev='medium'/><target dev='hda' bus='ide'/><readonly/></disk>
    {{template "nat" "virtio"}}
    <console type='pty'/>
    {{template "rng"}}
  </devices>
</domain>
