{{- $name := include "proglog.name" . }}
{{- $domain := include "proglog.domain" . }}
{{- /* Pods that exist before and after the change. Without access to the cluster, only the founders are certain. */}}
{{- $count := include "proglog.founders" . | int }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $count = min .spec.replicas $.Values.replicas | int }}
{{- end }}
{{- $last := sub .Values.replicas 1 | int }}
{{- if ge $count 3 }}
# Kubernetes begins a rollout by deleting the last pod, whatever the state of the others. This pre-upgrade and
# pre-rollback hook asks the others first, and fails if the cluster needs that pod.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check
  annotations:
    {{- /* Argo CD renders every sync as an installation, and would run a pre-upgrade hook before the first one too. */}}
    helm.sh/hook: {{ ternary "pre-upgrade,pre-rollback" "pre-rollback" .Release.IsUpgrade }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "proglog.clientPod" . | nindent 2 }}
  containers:
    {{- range $server := until (min $count $last | int) }}
    - name: server-{{ $server }}
      args:
        - health
        - http://{{ $name }}-{{ $server }}.{{ $domain }}:8401/readyz?restart={{ $name }}-{{ $last }}.{{ $domain }}:8400
      {{- include "proglog.clientContainer" $ | nindent 6 }}
    {{- end }}
{{- end }}
