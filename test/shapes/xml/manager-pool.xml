<domain>
  <!-- virt-manager or Cockpit, with a volume of a directory pool beside an LV -->
  <memory unit='MiB'>64</memory>
  <os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type='volume' device='disk'>
      <driver name='qemu' type='qcow2'/><source pool='{{.Pool}}' volume=''/><target dev='vda' bus='virtio'/>
    </disk>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vdb' bus='virtio'/></disk>
    {{template "nat" "virtio"}}
  </devices>
</domain>
