package harness;

import static harness.Stubs.stub;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;

import kafka.server.QuotaFactory;

import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsResponseData.DeleteAclsFilterResult;
import org.apache.kafka.common.message.DescribeUserScramCredentialsRequestData;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.quota.ClientQuotaFilterComponent;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeClientQuotasRequest;
import org.apache.kafka.common.requests.DescribeClientQuotasResponse;
import org.apache.kafka.common.requests.DescribeDelegationTokenRequest;
import org.apache.kafka.common.requests.DescribeDelegationTokenResponse;
import org.apache.kafka.common.requests.DescribeUserScramCredentialsRequest;
import org.apache.kafka.common.requests.DescribeUserScramCredentialsResponse;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;

import scala.Option;

/** Stand-ins for a node's authorizer, tokens, SCRAM users and quotas. They ask the node itself, on `HarnessListener`. */
final class SecurityStubs {
    private final Cluster cluster;
    private final Cluster.Node node;

    SecurityStubs(Cluster cluster, Cluster.Node node) {
        this.cluster = cluster;
        this.node = node;
    }

    /** Returns what a method of a node's class `type` returns. */
    Object call(Class<?> type, String method) {
        // In every mode a node can say that it has no authorizer.
        if (!method.equals("authorizerPlugin") || hasAuthorizer()) {
            Mode.SECURED.require("the broker's process: " + type.getSimpleName() + "." + method);
        }
        return switch (method) {
            case "authorizerPlugin" -> hasAuthorizer()
                ? Option.apply(Plugin.wrapInstance(stub(Authorizer.class, this::authorize), null, "")) : Option.empty();
            case "tokenCache" -> stub(DelegationTokenCache.class, "tokens", (m, a) -> tokens());
            case "credentialProvider" -> credentials();
            case "quotaManagers" -> stub(QuotaFactory.QuotaManagers.class, "controllerMutation",
                (m, a) -> stub(ControllerMutationQuotaManager.class, "quota", (n, user) -> mutationQuota((String) user[0])));
            default -> throw Stubs.outOfReach(type, method);
        };
    }

    private boolean hasAuthorizer() {
        return !node.settings.getOrDefault("authorizer.class.name", "").isEmpty();
    }

    private AbstractResponse send(Cluster.Node target, AbstractRequest.Builder<?> request) {
        return Wire.requireSuccess(new Asked(cluster, target).send(target, request.build()));
    }

    @SuppressWarnings("unchecked")
    private Object authorize(String method, Object[] arguments) {
        switch (method) {
            case "acls":
                var found = (DescribeAclsResponse) send(node, new DescribeAclsRequest.Builder((AclBindingFilter) arguments[0]));
                return DescribeAclsResponse.aclBindings(found.acls());
            case "createAcls":
                var creations = ((List<AclBinding>) arguments[1]).stream().map(CreateAclsRequest::aclCreation).toList();
                send(node, new CreateAclsRequest.Builder(new CreateAclsRequestData().setCreations(creations)));
                return Collections.nCopies(creations.size(), CompletableFuture.completedFuture(AclCreateResult.SUCCESS));
            case "deleteAcls":
                var filters = ((List<AclBindingFilter>) arguments[1]).stream().map(DeleteAclsRequest::deleteAclsFilter).toList();
                var deleted = (DeleteAclsResponse) send(node, new DeleteAclsRequest.Builder(new DeleteAclsRequestData().setFilters(filters)));
                return deleted.filterResults().stream().map(SecurityStubs::deletion).map(CompletableFuture::completedFuture).toList();
            default:
                throw Stubs.outOfReach(Authorizer.class, method);
        }
    }

    private static AclDeleteResult deletion(DeleteAclsFilterResult result) {
        return new AclDeleteResult(result.matchingAcls().stream().map(DeleteAclsResponse::aclBinding)
            .map(AclDeleteResult.AclBindingDeleteResult::new).toList());
    }

    private List<?> tokens() {
        var found = (DescribeDelegationTokenResponse) send(node, new DescribeDelegationTokenRequest.Builder(null));
        return found.tokens().stream().map(DelegationToken::tokenInfo).toList();
    }

    /** Tests only wait until a user is there, so the credential that they get is empty. */
    private CredentialProvider credentials() {
        var users = stub(CredentialCache.Cache.class, "get", (m, user) -> {
            var request = new DescribeUserScramCredentialsRequest.Builder(new DescribeUserScramCredentialsRequestData());
            var found = ((DescribeUserScramCredentialsResponse) send(node, request)).data().results();
            return found.stream().anyMatch(one -> one.user().equals(user[0])) ? new ScramCredential(null, null, null, 0) : null;
        });
        CredentialProvider provider = new CredentialProvider(List.of(), null);
        try {
            var field = CredentialProvider.class.getField("credentialCache");
            field.setAccessible(true);
            field.set(provider, stub(CredentialCache.class, "cache", (m, a) -> users));
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
        return provider;
    }

    /** Controllers do not describe quotas, but they know of one before any broker does. */
    private Quota mutationQuota(String user) {
        var filter = ClientQuotaFilter.containsOnly(List.of(ClientQuotaFilterComponent.ofEntity("user", user)));
        Cluster.Node broker = node.isBroker() ? node : cluster.brokers().findFirst().orElseThrow();
        var found = (DescribeClientQuotasResponse) send(broker, new DescribeClientQuotasRequest.Builder(filter));
        return Quota.upperBound(found.data().entries().stream().flatMap(entry -> entry.values().stream())
            .filter(value -> value.key().equals("controller_mutation_rate")).mapToDouble(value -> value.value())
            .findFirst().orElse(Long.MAX_VALUE));
    }
}
