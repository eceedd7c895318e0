# The plugin of kubectl for krew. `cargo xtask dist` fills in the words in capitals, and repeats the entry under `platforms`
# for each archive. `cargo xtask publish` replaces https://tracer.example.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: tracer
spec:
  version: vVERSION
  homepage: https://tracer.example
  shortDescription: Explain network failures of pods
  description: |
    Asks the tracer agents what is wrong with a pod, a workload or the cluster: failed
    lookups and connections, dropped packets, and the cause of each.
    On a node without an agent, it offers to run one in a debug pod.
  caveats: |
    You need the rights to get the pod, to list the agents' pods, and to get and
    create pods/exec in their namespace.
  platforms:
    - selector:
        matchLabels: {os: OS, arch: ARCH}
      uri: https://tracer.example/releases/vVERSION/FILE
      sha256: "SHA256"
      bin: PROGRAM
