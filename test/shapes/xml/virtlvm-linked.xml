<domain>
  <!-- guest create of 0.2.0, linked to a template and with a cloud-init seed -->
  {{template "virtlvm"}}
  <iothreads>1</iothreads>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='qcow2' cache='none' io='native' discard='unmap' discard_no_unref='on' iothread='1'/>
      <source dev=''/><target dev='vda' bus='virtio'/><boot order='1'/>
    </disk>
    <disk type='block' device='disk' snapshot='no'>
      <driver name='qemu' type='raw' cache='none' io='native' discard='ignore' iothread='1'/>
      <source dev=''/><target dev='vdb' bus='virtio'/><serial>virtlvm-seed</serial>
    </disk>
    <graphics type='vnc'><listen type='socket'/></graphics>
    {{template "virtlvm-devices" .}}
  </devices>
</domain>
