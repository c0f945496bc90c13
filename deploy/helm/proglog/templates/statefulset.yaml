{{- $name := include "proglog.name" . }}
{{- $domain := include "proglog.domain" . }}
{{- $founders := include "proglog.founders" . | int }}
{{- $first := list }}
{{- range until $founders }}
{{- $first = append $first (printf "%s-%d.%s:8400" $name . $domain) }}
{{- end }}
{{- if not (or .Values.tls.secretName .Values.allowInsecurePublic) }}
{{- fail "tls.secretName is not set, so every pod could read, change and delete everything. Create a Secret as docs/operations/kubernetes.md describes, and set tls.secretName to its name. To run without TLS and authentication instead, set allowInsecurePublic=true" }}
{{- end }}
{{- if and .Values.tls.secretName (eq .Values.tls.clientAuth "request") (not .Values.clusterSecretName) }}
{{- fail "tls.clientAuth=request requires clusterSecretName, which the servers use to authenticate each other. Create a Secret from the output of `proglog cluster secret`, and set clusterSecretName to its name" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # The bootstrap servers wait for each other, and Kubernetes must be able to recreate a pod while another one is down.
  podManagementPolicy: Parallel
  # Keep this short: once the startup probe has passed, a failure of another server no longer pauses the rollout.
  minReadySeconds: 3
  selector:
    matchLabels:
      {{- include "proglog.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "proglog.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Longer than --drain-timeout, so that the server always shuts down cleanly.
      terminationGracePeriodSeconds: 60
      {{- with include "proglog.serviceAccountName" . }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      automountServiceAccountToken: false
      # Service links would add variables such as PROGLOG_PORT to the server's environment.
      enableServiceLinks: false
      # Retry a lost DNS query after 1 second instead of 5.
      dnsConfig:
        options:
          - name: timeout
            value: "1"
          - name: attempts
            value: "3"
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if ne .Values.antiAffinity "none" }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "proglog.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "proglog.selector" . | nindent 20 }}
          {{- end }}
      {{- end }}
      containers:
        - name: proglog
          image: {{ include "proglog.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            - --listen={{ include "proglog.listenHost" . }}:8400
            - --advertise=$(POD_NAME).{{ $domain }}:8400
            - --data-dir=/var/lib/proglog/data
            - --join={{ join "," $first }}
            - --bootstrap-expect={{ $founders }}
            # Probes cannot present a client certificate, so they use a separate port.
            - --probe-listen={{ include "proglog.listenHost" . }}:8401
            {{- if .Values.tls.secretName }}
            - --tls-cert=/etc/proglog/tls/tls.crt
            - --tls-key=/etc/proglog/tls/tls.key
            - --tls-client-ca=/etc/proglog/tls/ca.crt
            - --tls-client-auth={{ .Values.tls.clientAuth }}
            {{- if eq .Values.tls.clientAuth "request" }}
            # A client without a certificate needs a token or a JWT for every operation.
            - --access=closed
            {{- end }}
            {{- else }}
            - --allow-insecure-public
            {{- $service := printf "%s.%s" $name .Release.Namespace }}
            {{- $hosts := list $service $domain (printf "$(POD_NAME).%s" $name) (printf "$(POD_NAME).%s" $service) }}
            # An open server accepts only host names that it knows.
            - --allowed-hosts={{ append $hosts (get (.Values.settings | default dict) "allowed-hosts") | compact | join "," }}
            {{- end }}
            {{- if .Values.clusterSecretName }}
            - --cluster-secret-file=/etc/proglog/cluster/secret
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if .Values.tls.secretName }}
            # Commands that you run in the pod use these variables to connect to its server as the administrator.
            - name: PROGLOG_SERVER
              value: https://$(POD_NAME).{{ $domain }}:8400
            - name: PROGLOG_TLS_CA
              value: /etc/proglog/tls/ca.crt
            - name: PROGLOG_CLIENT_CERT
              value: /etc/proglog/tls/tls.crt
            - name: PROGLOG_CLIENT_KEY
              value: /etc/proglog/tls/tls.key
            - name: PROGLOG_TOKEN_FILE
              value: /var/lib/proglog/data/admin-token
            {{- end }}
            {{- range $setting, $value := .Values.settings }}
            - name: PROGLOG_{{ $setting | upper | replace "-" "_" }}
              {{- if kindIs "bool" $value }}
              value: {{ ternary "on" "off" $value | quote }}
              {{- else if kindIs "float64" $value }}
              value: {{ $value | int64 | quote }}
              {{- else }}
              value: {{ $value | quote }}
              {{- end }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: grpc
              containerPort: 8400
            - name: probes
              containerPort: 8401
          # A new pod pauses the rollout, without a time limit, until the cluster can tolerate the next restart.
          # Its server accepts requests in the meantime, because the Service includes pods that are not ready.
          startupProbe:
            httpGet:
              path: /readyz?restart
              port: probes
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 100000000
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            timeoutSeconds: 5
          resources:
            {{- /* The defaults are not in values.yaml, because Helm would merge the default limit with a user's larger request. */}}
            {{- with .Values.resources }}
            {{- toYaml . | nindent 12 }}
            {{- else }}
            requests:
              cpu: 1
              memory: 1Gi
            limits:
              memory: 1Gi
            {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/proglog
            {{- if .Values.tls.secretName }}
            - name: tls
              mountPath: /etc/proglog/tls
              readOnly: true
            {{- end }}
            {{- if .Values.clusterSecretName }}
            - name: cluster
              mountPath: /etc/proglog/cluster
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or .Values.tls.secretName .Values.clusterSecretName .Values.extraVolumes }}
      volumes:
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.clusterSecretName }}
        - name: cluster
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
