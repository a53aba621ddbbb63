<domain>
  <!-- guest create of 0.2.0, which adds an I/O thread with every QEMU -->
  {{template "virtlvm"}}
  <iothreads>1</iothreads>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='qcow2' cache='none' io='native' discard='unmap' discard_no_unref='on' iothread='1'/>
      <source dev=''/><target dev='vda' bus='virtio'/><boot order='1'/>
    </disk>
    <graphics type='vnc'><listen type='socket'/></graphics>
    {{template "virtlvm-devices" .}}
  </devices>
</domain>
