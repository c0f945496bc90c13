{{/* The release's name, and "proglog" unless it is in there. */}}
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

{{/* What follows the name of a pod in its address. */}}
{{- define "proglog.domain" -}}
{{ include "proglog.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* How many servers begin the cluster; the others join it. The number stays the same when servers are added. */}}
{{- define "proglog.founders" -}}
{{ ternary 3 1 (ge (int .Values.replicas) 3) }}
{{- end -}}

{{- define "proglog.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
