{{/* The release name, with "-proglog" appended unless it already contains "proglog". */}}
{{- define "proglog.name" -}}
{{- if contains "proglog" .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-proglog" (.Release.Name | trunc 44 | trimSuffix "-") -}}
{{- end -}}
{{- end -}}

{{- define "proglog.selector" -}}
app.kubernetes.io/name: proglog
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "proglog.labels" -}}
{{ include "proglog.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The DNS name of the Service. A pod's address is its name followed by this domain. */}}
{{- define "proglog.domain" -}}
{{ include "proglog.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The number of servers that bootstrap the cluster. The others join it, so scaling up does not change the number. */}}
{{- define "proglog.founders" -}}
{{ ternary 3 1 (ge (int .Values.replicas) 3) }}
{{- end -}}

{{/* The host of every listener. [::] also accepts IPv4. */}}
{{- define "proglog.listenHost" -}}
{{ ternary "[::]" "0.0.0.0" (.Values.ipv6 | default false) }}
{{- end -}}

{{- define "proglog.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* Empty selects the namespace's default account. The value is missing after `helm upgrade --reuse-values` from an older chart. */}}
{{- define "proglog.serviceAccountName" -}}
{{- with .Values.serviceAccount -}}
{{ .name | default (ternary (include "proglog.name" $) "" (.create | default false)) }}
{{- end -}}
{{- end -}}

{{/* The spec of a pod that runs commands against the servers, without its containers. */}}
{{- define "proglog.clientPod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A container of such a pod, without its name and arguments. */}}
{{- define "proglog.clientContainer" -}}
image: {{ include "proglog.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    cpu: 500m
    memory: 256Mi
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}
