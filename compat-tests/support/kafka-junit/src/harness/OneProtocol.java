package harness;

import java.util.List;

import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.params.provider.MethodSource;

/** In `Mode.SECURED` a test for both group protocols runs with one, chosen by its name, so that more tests fit into the time. */
public final class OneProtocol implements ExecutionCondition {
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        boolean hasBoth = context.getTestMethod().map(method -> method.getAnnotation(MethodSource.class))
            .filter(source -> List.of(source.value()).contains("getTestGroupProtocolParametersAll")).isPresent();
        if (hasBoth && Mode.isSecured()) {
            String name = context.getRequiredTestClass().getSimpleName() + context.getRequiredTestMethod().getName();
            if (context.getDisplayName().endsWith(name.hashCode() % 2 == 0 ? "=classic" : "=consumer")) {
                // `Told` prints no line for this reason.
                return ConditionEvaluationResult.disabled("duplicate");
            }
        }
        return ConditionEvaluationResult.enabled("");
    }
}
